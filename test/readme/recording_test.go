package readme

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"html"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var recordTo = flag.String("recording", "", "file to which TestRecording writes the README's animation")

// home replaces the recording's temporary directory in the image.
const home = "/home/me"

// outputLine is a line of terminal output, with the time at which it appeared.
type outputLine struct {
	at   time.Duration
	text string
}

// terminal is one of the two windows.
type terminal struct {
	title string
	lines []outputLine
}

// TestRecording runs the README's first commands in real time.
func TestRecording(t *testing.T) {
	if *recordTo == "" {
		testkit.SkipManual(t, "make record T=recording writes docs/dev.svg")
	}

	dir := t.TempDir()
	binary := testproc.Binary(t)
	t.Setenv("XDG_CONFIG_HOME", t.TempDir()) // dev saves a context

	began := time.Now()
	show := func(w *terminal, text string) {
		w.lines = append(w.lines, outputLine{time.Since(began), strings.ReplaceAll(text, dir, home)})
	}
	server := &terminal{title: "first terminal"}
	client := &terminal{title: "second terminal"}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dev := exec.CommandContext(ctx, binary, "dev")
	dev.Dir = dir
	dev.Cancel = func() error { return dev.Process.Signal(os.Interrupt) }
	dev.WaitDelay = 20 * time.Second
	out, err := dev.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	show(server, "$ conclave dev")
	if err := dev.Start(); err != nil {
		t.Fatal(err)
	}
	for scanner := bufio.NewScanner(out); scanner.Scan(); {
		show(server, scanner.Text())
		if strings.HasPrefix(scanner.Text(), "  conclave put") { // the last line
			break
		}
	}

	for _, line := range []string{
		"source conclave-dev/env", "conclave put greeting hello", "conclave get greeting", "conclave status",
	} {
		time.Sleep(time.Second) // simulate the time to type
		show(client, "$ "+line)
		command := exec.CommandContext(ctx, "bash", "-c", "source conclave-dev/env && "+line)
		command.Dir = dir
		output, err := command.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, output)
		}
		for text := range strings.Lines(string(output)) {
			show(client, strings.TrimRight(text, "\n"))
		}
	}

	cancel()
	_ = dev.Wait() // it was interrupted
	if err := os.WriteFile(filepath.Clean(*recordTo), []byte(renderSVG(server, client)), 0o644); err != nil {
		t.Fatal(err)
	}
}

// renderSVG draws terminals below each other, with each line at its time.
func renderSVG(windows ...*terminal) string {
	const lineHeight, charWidth, margin = 17, 7.25, 14
	var body strings.Builder
	y := 0
	widest := 0

	for _, w := range windows {
		y += 2 * margin
		fmt.Fprintf(&body, `<text x="%d" y="%d" class="title">%s</text>`+"\n", margin, y, w.title)
		for _, l := range w.lines {
			y += lineHeight
			widest = max(widest, len([]rune(l.text)))
			class := "line"
			if strings.HasPrefix(l.text, "$ ") {
				class = "line typed"
			}
			fmt.Fprintf(&body, `<text x="%d" y="%d" class="%s" style="animation-delay:%.2fs" xml:space="preserve">%s</text>`+"\n",
				margin, y, class, l.at.Seconds(), html.EscapeString(l.text))
		}
	}

	width := int(float64(widest)*charWidth) + 2*margin
	height := y + margin
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" height="%[2]d">
<style>
text { font: 12px ui-monospace, Menlo, Consolas, "DejaVu Sans Mono", monospace; fill: #d8dee9 }
.title { fill: #7f8a9e }
.typed { fill: #a3d977 }
.line { opacity: 0; animation: show 0s forwards }
@keyframes show { to { opacity: 1 } }
@media (prefers-reduced-motion: reduce) { .line { animation: none; opacity: 1 } }
</style>
<rect width="100%%" height="100%%" rx="8" fill="#1c212b"/>
%[3]s</svg>
`, width, height, body.String())
}

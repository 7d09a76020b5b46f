package logging

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func namedLogger(format Format, known map[uint64]string) (zerolog.Logger, *bytes.Buffer) {
	out := new(bytes.Buffer)
	names := new(Names)
	names.Use(func(id uint64) string { return known[id] })
	return NewWithNames(zerolog.InfoLevel, format, out, names), out
}

func TestText_line(t *testing.T) {
	log, out := namedLogger(Text, map[uint64]string{0x5a7d56b73497aa63: "m1"})
	log.Warn().Func(Member("remote-peer-id", 0x5a7d56b73497aa63)).Func(Member("added-member-id", 0x5a7d56b73497aa63)).
		Func(Member("leader", 0x7d4b9723770fd2a5)).
		Str("empty", "").Strs("urls", []string{"a", "b"}).Int("term", 3).Str("error", "no route").Msg("failed")
	want := ` WARN  failed  peer=m1 added-member=m1/5a7d56b73497aa63 leader=7d4b9723770fd2a5 urls=a,b term=3 error="no route"` + "\n"
	if got := out.String()[len(time.StampMilli):]; got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestText_escapesControlCharacters(t *testing.T) {
	const attack = "\x1b]0;title\a\u009b"
	for _, format := range []Format{Text, Console} {
		log, out := namedLogger(format, map[uint64]string{0x5a7d56b73497aa63: attack})
		log.Info().Str("user", attack+"\n").Func(Member("peer", 0x5a7d56b73497aa63)).Msg(attack)
		if got := out.String(); strings.ContainsAny(got, "\x1b\a\u009b") || strings.Count(got, "\n") != 1 || strings.Count(got, "title") != 3 {
			t.Errorf("%s: %q", format, got)
		}
	}
}

func TestNames_addedToJSON(t *testing.T) {
	known := map[uint64]string{0x5a7d56b73497aa63: `m"1`}
	log, out := namedLogger(JSON, known)
	for range 2 { // the second time, the member has been removed
		out.Reset()
		child := log.With().Logger()
		line := child.Info().Func(Member("leader", 0x5a7d56b73497aa63))
		line.Str("one", NamesIn(line, "{Voter 5a7d56b73497aa63 https://a}")).Str("unknown", NamesIn(line, "5a7d56b73497aa63 7d4b9723770fd2a5")).Msg("x")
		want := `{"level":"info","leader":"5a7d56b73497aa63","leader-name":"m\"1","one":"m\"1","unknown":"","ts":`
		if !strings.HasPrefix(out.String(), want) {
			t.Errorf("got  %s\nwant %s", out, want)
		}
		clear(known)
	}
}

func TestText_durationsHaveUnits(t *testing.T) {
	for format, want := range map[Format]string{Text: "took=1.5s retry-in=250µs entries=3", JSON: `"took":1500,"retry-in":0.25,"entries":3`} {
		var out strings.Builder
		log := New(zerolog.InfoLevel, format, &out)
		log.Info().Dur("took", 1500*time.Millisecond).Dur("retry-in", 250*time.Microsecond).Int("entries", 3).Msg("done")
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: %s", format, out.String())
		}
	}
}

func TestDurationKeys_complete(t *testing.T) {
	call := regexp.MustCompile(`\bDur\("([^"]*)"`)
	found := 0
	err := filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == "bin" || (d.Name() != ".." && d.Name()[0] == '.')) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil // other tests create and remove files
		}

		text, err := os.ReadFile(path)
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, "Dur(") {
				continue
			}
			for _, m := range call.FindAllStringSubmatch(line, -1) {
				if found++; !slices.Contains(durationKeys, m[1]) {
					t.Errorf("%s: add %q to durationKeys", path, m[1])
				}
			}
		}
		return err
	})
	if err != nil || found == 0 {
		t.Errorf("found %d durations: %v", found, err)
	}
}

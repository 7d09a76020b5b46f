package health

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var writeReference = flag.Bool("reference", false, "write docs/reference/conditions.md")

const referenceHead = `# Health conditions

<!-- Generated from internal/health by "make reference". Do not edit. -->

These are the conditions that [status and doctor](../operations.md) and the console report. In JSON, each has a code, a severity,
a message and remedies. Codes are stable; texts may change. Words in capitals stand for values, and a remedy is shown only where it applies.
`

var sections = []struct {
	severity      Severity
	title, effect string
}{
	{Unavailable, "Unavailable", "Writes fail. `status` exits with 2, and `doctor` with 1."},
	{Degraded, "Degraded", "The cluster serves clients, but needs attention. `status` exits with 1, and so does `doctor` if one of its checks finds the condition."},
	{Unknown, "Unknown", "Something could not be verified. Unless it finds a fault too, `status` exits with 3. `doctor` exits with 1."},
	{Failure, "Failure", "`doctor` exits with 1. The cluster's health does not change."},
	{Warning, "Warning", "Shown prominently. Neither the health nor an exit code changes."},
	{Note, "Note", "Information. Neither the health nor an exit code changes."},
}

func capitals(text string) string {
	return Placeholder().ReplaceAllStringFunc(text, func(p string) string { return strings.ToUpper(strings.Trim(p, "{}")) })
}

func markdown(text string) string {
	text = regexp.MustCompile(`--[a-zA-Z-]+`).ReplaceAllString(capitals(text), "`$0`")
	return regexp.MustCompile(`docs/([a-z-]+\.md)`).ReplaceAllString(text, "[$1](../$1)")
}

func referenceRow(k Kind) string {
	var steps []string
	for _, r := range k.Remedies {
		step := markdown(r.Text)
		if len(r.Command) > 0 {
			step += ": `" + capitals(strings.Join(r.Command, " ")) + "`"
		}
		steps = append(steps, step)
	}
	return fmt.Sprintf("| `%s` | %s | %s |\n", k.Code, markdown(k.Message), strings.Join(steps, "; "))
}

func TestReference_conditions(t *testing.T) {
	var page strings.Builder
	page.WriteString(referenceHead)
	for _, s := range sections {
		fmt.Fprintf(&page, "\n## %s\n\n%s\n\n| Code | Message | Remedy |\n|---|---|---|\n", s.title, s.effect)
		for _, k := range Kinds() {
			if k.Severity == s.severity {
				page.WriteString(referenceRow(k))
			}
		}
	}
	for _, k := range Kinds() {
		if !strings.Contains(page.String(), referenceRow(k)) || len(k.Remedies) == 0 {
			t.Errorf("%s lacks a valid severity or a remedy", k.Code)
		}
	}

	const path = "../../docs/reference/conditions.md"
	if *writeReference {
		testkit.Must(t, os.WriteFile(path, []byte(page.String()), 0o644))
	}
	committed, err := os.ReadFile(path)
	testkit.Must(t, err)
	if string(committed) != page.String() {
		t.Error(`docs/reference/conditions.md is out of date: run "make reference"`)
	}
}

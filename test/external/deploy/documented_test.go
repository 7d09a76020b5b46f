package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The pods in the docs have the chart's values in the fields that the "restricted" Pod Security Standard requires.
func TestChart_documentedPods(t *testing.T) {
	t.Parallel()
	member := upgrade(t, nil).set.pod()
	pods := documentedPods(t)
	if len(pods) < 2 {
		t.Fatalf("found only %d pods in the docs", len(pods))
	}

	for _, p := range pods {
		compare := func(podOrContainer, want values, fields ...string) {
			got, _ := podOrContainer["securityContext"].(values)
			for _, field := range fields {
				if encode(t, got[field]) != encode(t, want[field]) {
					t.Errorf("pod %s: %s is %v, want %v", p.Metadata.Name, field, got[field], want[field])
				}
			}
		}

		spec := p.raw["spec"].(values)
		compare(spec, member.SecurityContext, "runAsNonRoot", "seccompProfile")
		for _, list := range []string{"initContainers", "containers"} {
			containers, _ := spec[list].([]any)
			for _, c := range containers {
				compare(c.(values), member.Containers[0].SecurityContext, "allowPrivilegeEscalation", "capabilities")
			}
		}
	}
}

func documentedPods(t *testing.T) (pods []*object) {
	t.Helper()
	pages, err := filepath.Glob(filepath.Join("..", "..", "..", "docs", "*.md"))
	if err != nil {
		t.Fatal(err)
	}

	manifest := regexp.MustCompile("apiVersion: v1\nkind: Pod\n[^`]*")
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}

		for _, found := range manifest.FindAllString(string(text), -1) {
			objects, err := parseObjects(found)
			if err != nil {
				t.Fatalf("%s: %v", page, err)
			}
			pods = append(pods, objects...)
		}
	}
	return pods
}

func kubernetesPage(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "kubernetes.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// findIssueCommand returns the command in a text that writes a certificate to a file.
func findIssueCommand(t *testing.T, text, file string) string {
	t.Helper()
	found := regexp.MustCompile(`exec conclave-0 -- conclave (cert issue .*--out -) >` + file).FindStringSubmatch(strings.ReplaceAll(text, "\\\n", " "))
	if found == nil {
		t.Fatalf("no command writes %s:\n%s", file, text)
	}
	return strings.Join(strings.Fields(found[1]), " ")
}

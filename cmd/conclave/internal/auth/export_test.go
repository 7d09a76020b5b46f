package auth

import (
	"slices"
	"testing"
)

func TestExportDifferences_ignoreOnlyTheImplicitRootRole(t *testing.T) {
	got := exportDifferences([]string{`add role "root"`, `add role "app"`, `add user "root"`})
	want := []string{`applying it would add role "app"`, `applying it would add user "root"`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

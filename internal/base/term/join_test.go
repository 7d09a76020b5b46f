package term

import "testing"

func TestShellJoin_controlCharacters(t *testing.T) {
	if got, want := ShellJoin([]string{"get", "a b", "/\x1b\xffa/'\\"}), `get 'a b' $'/\x1b\xff\x61/\x27\x5c'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

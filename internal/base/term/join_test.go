package term

import "testing"

func TestShellJoin_controlCharacters(t *testing.T) {
	if got, want := ShellJoin([]string{"get", "a b", "/\x1b\xff"}), `get 'a b' $'\x2f\x1b\xff'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

package term

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestScreen_escapes(t *testing.T) {
	for in, want := range map[string]string{
		"\x1b]0;title\a\x1b[31m": `\x1b]0;title\x07\x1b[31m`,
		"a\rb\bc":                `a\rb\x08c`,
		"\u009b31m \x9b \x7f":    `\u009b31m \x9b \u007f`,
		"\u202etxt.exe":          `\u202etxt.exe`,
		"é 日本\t\\n\n":            "é 日本\t\\n\n",
	} {
		var written, printed strings.Builder
		fmt.Fprint(NewScreen(&written, 80, true), in)
		if err := Fprint(NewScreen(&printed, 80, true), in, Bad.Text(in)); err != nil {
			t.Fatal(err)
		}
		if written.String() != want || printed.String() != want+"\x1b[31m"+want+"\x1b[0m" {
			t.Errorf("%q: wrote %q and printed %q, want %q", in, &written, &printed, want)
		}
	}
}

func TestScreen_keepsJSONValid(t *testing.T) {
	const name = "\x1b\x7f\u009b\u202e\u2028"
	var out strings.Builder
	if err := json.NewEncoder(NewScreen(&out, 80, true)).Encode(name); err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(out.String()), &got); err != nil || got != name {
		t.Errorf("%s decodes as %q, %v", &out, got, err)
	}
}

func TestProtect_onlyTerminals(t *testing.T) {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = null.Close() })
	var out strings.Builder
	if err := Fprint(Protect(&out), Bad.Text("\x1b")); err != nil || out.String() != "\x1b" || IsScreen(Protect(null)) {
		t.Errorf("printed %q, %v; %s is a screen: %v", &out, err, os.DevNull, IsScreen(Protect(null)))
	}
}

func TestWrap_keepsQuotedCommands(t *testing.T) {
	got := strings.Join(wrap(`first run "conclave member list" and a 5" disk`, 12), "|")
	if want := `first run|"conclave member list"|and a 5"|disk`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTable_fits(t *testing.T) {
	table := NewTable(Column{Name: "name"}, Column{Name: "n", Right: true}, Column{Name: "urls", Wrap: true}, Column{Name: "note", Drop: 1}, Column{Name: "error", OmitEmpty: true})
	table.More = "use JSON"
	table.Row("日本", 10, "https://a.example:2379 https://b.example:2379", "x")
	table.Row(Bad.Text("a\nb"), 2)
	for width, want := range map[int]string{
		80: "NAME   N  URLS                                           NOTE\n日本  10  https://a.example:2379 https://b.example:2379  x\na\\nb   2  -                                              -\n",
		38: "NAME   N  URLS                    NOTE\n日本  10  https://a.example:2379  x\n          https://b.example:2379\na\\nb   2  -                       -\n",
		32: "NAME   N  URLS\n日本  10  https://a.example:2379\n          https://b.example:2379\na\\nb   2  -\n\nNot shown: NOTE (use JSON)\n",
		30: "NAME   日本\nN      10\nURLS   https://a.example:2379\n       https://b.example:2379\nNOTE   x\n\nNAME   a\\nb\nN      2\n",
	} {
		var out strings.Builder
		if err := table.Print(NewScreen(&out, width, false)); err != nil || out.String() != want {
			t.Errorf("%d columns: %v\n%s\nwant\n%s", width, err, &out, want)
		}
	}
}

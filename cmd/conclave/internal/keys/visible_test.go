package keys

import (
	"strings"
	"testing"
)

func TestVisibleDiff_quotesWhatLooksAlike(t *testing.T) {
	for _, c := range [][3]string{ // before, after, diff
		{"a\n", "b\n", `-a+b`},
		{"да", "нет", `-да+нет`},
		{"a\nb", "b\na", `-a b+a`},
		{"a", "a\n", `-a+"a\n"`},
		{"\n", "", `-"\n"+`},
		{"a ", "a", `-"a "+a`},
		{"a\r\n", "a\n", `-"a\r"+a`},
		{"a\r", `"a\r"`, `-"a\r"+"\"a\\r\""`},
		{"\ta", "  a", `-"\ta"+"  a"`},
		{"\u00e9", "e\u0301", `-"\u00e9"+"e\u0301"`},
		{"a-b", "a\u2010b", `-"a-b"+"a\u2010b"`},
		{"host", "h\u043est", `-"host"+"h\u043est"`},
	} {
		got := ""
		for _, line := range visibleDiff(strings.Split(c[0], "\n"), strings.Split(c[1], "\n")) {
			got += string(line.Mark) + line.Text
		}

		if got != c[2] {
			t.Errorf("%q to %q: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestVisibleDiff_finalNewlineOfCreatedOrDeletedKey(t *testing.T) {
	for value, want := range map[string]string{"db1": `db1`, "db1\n": `"db1\n"`, "a\nb\n": `"b\n"`, "\n": `"\n"`} {
		lines := strings.Split(value, "\n")
		created := visibleDiff(nil, lines)
		deleted := visibleDiff(lines, nil)

		last := len(created) - 1
		if created[last].Text != want || deleted[last].Text != want {
			t.Errorf("%q: got %s if created and %s if deleted, want %s", value, created[last].Text, deleted[last].Text, want)
		}
	}
}

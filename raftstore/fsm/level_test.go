package fsm

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const futureLevel = NewestLevel + 1

func openAtLevel(path string, level uint32) (*Machine, error) {
	return Open(Options{Path: path, Quota: 64 << 20, Level: level, Log: zerolog.Nop()})
}

func attributes(id uint64, level uint32) *conclavepb.Attributes {
	return &conclavepb.Attributes{Member: id, Name: "m", Level: level}
}

// raiseLevel applies a new level after the attributes of some members.
func raiseLevel(t *testing.T, m *Machine, published ...*conclavepb.Attributes) {
	t.Helper()
	m.Configure(1, 1, members(1, 2))
	var parts []any
	for _, a := range published {
		parts = append(parts, KindAttributes, a)
	}
	parts = append(parts, KindFeatureLevel, &conclavepb.FeatureLevel{Level: futureLevel})
	m.Command(2, 1, 0, entryOf(t, 1, 1, parts...))
	m.Publish()
}

func TestMachine_levelNeedsAll(t *testing.T) {
	for name, c := range map[string]struct {
		told []*conclavepb.Attributes
		want uint32
	}{
		"all":             {[]*conclavepb.Attributes{attributes(1, futureLevel), attributes(2, futureLevel)}, futureLevel},
		"one is older":    {[]*conclavepb.Attributes{attributes(1, futureLevel), attributes(2, NewestLevel)}, FirstLevel},
		"one is not told": {[]*conclavepb.Attributes{attributes(1, futureLevel)}, FirstLevel},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "db")
			m, err := openAtLevel(path, futureLevel)
			if err != nil {
				t.Fatal(err)
			}

			raiseLevel(t, m, c.told...)
			if got := m.View().Level; got != c.want {
				t.Errorf("level %d is active, want %d", got, c.want)
			}

			// The state file has the level, and those of the members.
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			if m, err = openAtLevel(path, futureLevel); err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			if got := m.View(); got.Level != c.want || (len(c.told) == 2 && got.Members.Capable() != min(c.told[0].Level, c.told[1].Level)) {
				t.Errorf("after reopening level %d is active, and all understand %d", got.Level, got.Members.Capable())
			}
		})
	}
}

// An older version refuses a state with a newer level, and stops at an entry that raises the
// level to a newer one.
func TestMachine_olderStops(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m, err := openAtLevel(path, futureLevel)
	if err != nil {
		t.Fatal(err)
	}
	raiseLevel(t, m, attributes(1, futureLevel), attributes(2, futureLevel))
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}

	if m, err := openAtLevel(path, NewestLevel); !errors.Is(err, ErrNewerFormat) || !strings.Contains(err.Error(), fmt.Sprintf("feature level %d", futureLevel)) {
		t.Errorf("an older version opens it: %v, %v", m, err)
	}
	if _, err := Import(path, ImportOptions{Members: members(1)}); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("an older version imports it: %v", err)
	}

	older := openMachine(t, filepath.Join(t.TempDir(), "db"))
	for name, entry := range map[string]func(){
		"a level": func() { raiseLevel(t, older, attributes(1, futureLevel), attributes(2, futureLevel)) },
		"a kind": func() {
			older.Command(3, 1, 0, entryOf(t, 1, 2, KindReserved, &conclavepb.FeatureLevel{}))
		},
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("the machine did not panic on %s that it does not understand", name)
				}
			}()
			entry()
		}()
	}
}

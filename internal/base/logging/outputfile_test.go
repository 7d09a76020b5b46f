package logging

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The directory is missing at the start, and is deleted again later.
func TestOpenLazily_resumes(t *testing.T) {
	for _, rotation := range []*Rotation{nil, {MaxSize: 1}} {
		synctest.Test(t, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "logs")
			name := filepath.Join(dir, "log")
			out, err := OpenLazily([]string{name}, rotation)
			testkit.Must(t, err)
			defer out.Close()
			log := New(zerolog.InfoLevel, JSON, out)

			for range 2 {
				log.Info().Msg("lost")
				testkit.Must(t, os.Mkdir(dir, 0o700))
				log.Info().Msg("kept")
				synctest.Wait()

				text, err := os.ReadFile(name)
				if !strings.Contains(string(text), `"lines":1`) || !strings.Contains(string(text), "kept") {
					t.Errorf("got %s, %v", text, err)
				}
				testkit.Must(t, os.RemoveAll(dir))
			}
		})
	}
}

func TestRotation_keepsAFileThatItCannotCompress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name := filepath.Join(t.TempDir(), "log")
		old := name + "-" + backupLayout
		testkit.Must(t, os.WriteFile(old, []byte("line\n"), 0o600))
		testkit.Must(t, os.Mkdir(old+".gz", 0o700))

		f, err := openRotated(name, Rotation{MaxSize: 1, Compress: true})
		testkit.Must(t, err)
		defer f.Close()
		synctest.Wait()

		if n, err := f.Write([]byte("line\n")); n != 5 || err == nil {
			t.Errorf("got %d, %v; want the line written, and the failure reported", n, err)
		}
		if _, err := os.Stat(old); err != nil {
			t.Error(err)
		}
	})
}

func TestFailing_clearsWithoutANewLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "logs")
		name := filepath.Join(dir, "log")
		out, err := OpenLazily([]string{name}, nil)
		testkit.Must(t, err)
		defer out.Close()

		log := New(zerolog.InfoLevel, JSON, out)
		log.Info().Msg("lost")
		if got := out.Failing(); len(got) != 1 || got[0] != name {
			t.Errorf("failing outputs: %q, want %s", got, name)
		}
		synctest.Wait()

		testkit.Must(t, os.Mkdir(dir, 0o700))
		out.Failing() // retries
		synctest.Wait()
		if got := out.Failing(); len(got) > 0 {
			t.Errorf("failing outputs after the repair: %q", got)
		}
	})
}

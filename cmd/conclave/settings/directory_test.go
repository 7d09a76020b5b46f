package settings

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Paths below a data directory that stand for its content.
const (
	etcdMarker     = "/member/snap"
	conclaveMarker = "/member/identity.json"
)

// inImage changes to the working directory of an image, whose root is "..", and creates directories.
func inImage(t *testing.T, dirs []string) {
	t.Helper()
	work := t.TempDir()
	t.Chdir(work)

	root := oldImageDir
	images := imageDirs
	t.Cleanup(func() { oldImageDir, imageDirs = root, images })
	oldImageDir, imageDirs = "..", []string{work}

	for _, dir := range dirs {
		// A conclave member also has the directory that marks an etcd member.
		for _, path := range []string{dir, strings.Replace(dir, conclaveMarker, etcdMarker, 1)} {
			if err := os.MkdirAll(filepath.FromSlash(path), 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestDefaultDirectory_startAndRestore(t *testing.T) {
	const own, etcd, old, refused = "m.1.conclave", "m.1.etcd", "../m.1.etcd", "refused"
	type byName [2]string // as conclave, and under etcd's names

	for name, c := range map[string]struct {
		dirs           []string
		start, restore byName
		hides          bool
	}{
		"nothing":              {nil, byName{own, etcd}, byName{own, etcd}, false},
		"empty volume":         {[]string{etcd}, byName{own, etcd}, byName{own, etcd}, false},
		"empty own volume":     {[]string{own, etcd}, byName{own, own}, byName{own, own}, false},
		"own member":           {[]string{own + conclaveMarker, etcd}, byName{own, own}, byName{own, own}, false},
		"etcd":                 {[]string{etcd + etcdMarker}, byName{etcd, etcd}, byName{own, etcd}, false},
		"interrupted takeover": {[]string{etcd + "/member.etcd"}, byName{etcd, etcd}, byName{own, etcd}, false},
		"taken over":           {[]string{etcd + conclaveMarker}, byName{etcd, etcd}, byName{refused, etcd}, false},
		"both":                 {[]string{own + conclaveMarker, etcd + etcdMarker}, byName{own, own}, byName{own, own}, true},
		"hidden member":        {[]string{own, etcd + conclaveMarker}, byName{own, own}, byName{refused, refused}, true},
		"old volume":           {[]string{old}, byName{own, old}, byName{own, old}, false},
		"old data":             {[]string{old + etcdMarker}, byName{old, old}, byName{own, old}, false},
		"old data taken over":  {[]string{old + conclaveMarker}, byName{old, old}, byName{refused, old}, false},
		"empty beside old":     {[]string{etcd, old + etcdMarker}, byName{refused, refused}, byName{own, etcd}, false},
		"member beside old":    {[]string{etcd + etcdMarker, old + etcdMarker}, byName{etcd, etcd}, byName{own, etcd}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inImage(t, c.dirs)
			for _, defaults := range []Defaults{OwnDefaults, EtcdDefaults} {
				s := Read(nil, []string{"ETCD_NAME=m.1"}, defaults)
				got := s.Config.WithDefaults().DataDir
				if len(s.Refusals()) > 0 {
					got = refused
				}
				hides := strings.Contains(strings.Join(s.Warnings, " "), "holds a member")
				if got != c.start[defaults] || hides != c.hides || (hides && len(s.Hidden) == 0) {
					t.Errorf("defaults %d: a start uses %s, want %s; warnings: %q", defaults, got, c.start[defaults], s.Warnings)
				}

				if got, err := RestoreDirectory("m.1", defaults); cmp.Or(got, refused) != c.restore[defaults] {
					t.Errorf("defaults %d: a restore uses %q (%v), want %s", defaults, got, err, c.restore[defaults])
				}

				s = Read(nil, []string{"ETCD_NAME=m.1", "ETCD_DATA_DIR=d"}, defaults)
				if s.Config.DataDir != "d" || len(s.Warnings)+len(s.Refusals()) > 0 {
					t.Errorf("with --data-dir: %s, %q, %v", s.Config.DataDir, s.Warnings, s.Refusals())
				}
			}
		})
	}
}

// On a host, /default.etcd belongs to a service that runs in /, and not to a member in another directory.
func TestDefaultDirectory_outsideAnImage(t *testing.T) {
	inImage(t, []string{"../default.etcd" + etcdMarker})
	imageDirs = nil
	s := Read(nil, nil, EtcdDefaults)
	if s.Config.DataDir != "default.etcd" || len(s.Warnings)+len(s.Refusals()) > 0 {
		t.Errorf("got %s, %q, %v", s.Config.DataDir, s.Warnings, s.Refusals())
	}
}

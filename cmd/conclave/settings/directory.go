package settings

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// Defaults says whose defaults a program has: for the data directory, and for those of config.AsEtcd.
type Defaults int

// The defaults follow the name under which the binary runs.
const (
	OwnDefaults  Defaults = iota // NAME.conclave
	EtcdDefaults                 // NAME.etcd
)

// etcd's older images ran in oldImageDir, so their users have volumes at /NAME.etcd. conclave's images run in
// imageDirs.
var (
	oldImageDir = "/"
	imageDirs   = []string{"/var/lib/etcd", "/var/lib/conclave"}
)

// defaultDirs are the places where a member without --data-dir may have its data.
type defaultDirs struct {
	own, etcd string
	oldImage  string // empty outside the working directory of an image
}

func defaultDirsOf(name string) defaultDirs {
	d := defaultDirs{own: name + ".conclave", etcd: name + ".etcd"}
	if current, err := os.Getwd(); err == nil && slices.Contains(imageDirs, filepath.Clean(current)) {
		d.oldImage = filepath.Join(oldImageDir, d.etcd)
	}
	return d
}

// choose returns the directory that a member starts from.
func (d defaultDirs) choose(defaults Defaults) string {
	usable := func(dir string) bool {
		return isDir(dir) && (defaults == EtcdDefaults || len(datadir.At(dir, "").MemberFiles()) > 0)
	}
	switch {
	case isDir(d.own):
		return d.own
	case usable(d.etcd):
		return d.etcd
	case usable(d.oldImage) && !isDir(d.etcd):
		return d.oldImage
	case defaults == EtcdDefaults:
		return d.etcd
	}
	return d.own
}

// hiddenBy returns the other directories that hold a member.
func (d defaultDirs) hiddenBy(chosen string) []string {
	return slices.DeleteFunc([]string{d.own, d.etcd, d.oldImage}, func(dir string) bool {
		return dir == "" || dir == chosen || !hasData(dir) || sameFile(dir, chosen)
	})
}

// chooseDirectory sets the data directory if no setting does. It leaves conclave's own default unset.
func (s *Settings) chooseDirectory(defaults Defaults) error {
	if s.Config.DataDir != "" {
		return nil
	}

	dirs := defaultDirsOf(cmp.Or(s.Config.Name, config.DefaultName))
	chosen := dirs.choose(defaults)
	if chosen != dirs.own {
		s.Config.DataDir = chosen
	}
	inheritedFromEtcd := chosen == dirs.oldImage || (chosen == dirs.etcd && defaults == OwnDefaults)
	if inheritedFromEtcd {
		s.Warnings = append(s.Warnings, fmt.Sprintf("using data directory %s, which etcd or etcdutl created: "+
			"set --data-dir to confirm it or to use another", chosen))
	}

	s.Hidden = dirs.hiddenBy(chosen)
	for _, hidden := range s.Hidden {
		if hidden == dirs.oldImage && !hasData(chosen) {
			return fmt.Errorf("the default data directory %s has no member, but %s, the default of etcd's older images, "+
				"has one: set --data-dir to the directory to use", chosen, hidden)
		}
		s.Warnings = append(s.Warnings, fmt.Sprintf("using data directory %s, although %s holds a member: "+
			"set --data-dir to the directory to use", chosen, hidden))
	}
	return nil
}

// RestoreDirectory returns the target of a restore without --data-dir. It refuses one that the next start would
// prefer to the data of a conclave member. The restore itself refuses a target that is not empty.
func RestoreDirectory(name string, defaults Defaults) (string, error) {
	dirs := defaultDirsOf(name)
	target := dirs.own
	if defaults == EtcdDefaults {
		target = dirs.choose(defaults)
	}
	for _, hidden := range dirs.hiddenBy(target) {
		if datadir.IsDataDir(hidden) {
			return "", fmt.Errorf("cannot restore to %s: %s holds a member, and its next start would serve the snapshot "+
				"instead; specify another directory with --data-dir", target, hidden)
		}
	}
	return target, nil
}

// HiddenDirectories returns the default data directories that hold a member, but that a start does not use if
// chosen exists.
func HiddenDirectories(name, chosen string) []string { return defaultDirsOf(name).hiddenBy(chosen) }

// keepDirectory keeps the default data directory that conclave 0.1 created for a numeric name: it parsed the
// name 007 as 7. Otherwise the member would start without its data.
func (s *Settings) keepDirectory(name yaml.Node) {
	var decoded any
	if s.Config.DataDir != "" || s.Config.Name == "" || name.Decode(&decoded) != nil {
		return
	}

	oldConfig := s.Config
	oldConfig.Name = fmt.Sprint(decoded)
	if oldConfig.Name == s.Config.Name || decoded == nil {
		return
	}

	oldDir, newDir := oldConfig.WithDefaults().DataDir, s.Config.WithDefaults().DataDir
	if isDir(oldDir) && !isDir(newDir) {
		s.Config.DataDir = oldDir
		s.Warnings = append(s.Warnings, fmt.Sprintf("using data directory %s, which an earlier version created for --name %s: set --data-dir to confirm it", oldDir, s.Config.Name))
	}
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

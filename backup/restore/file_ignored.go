package restore

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup"
)

// minSnapshotBytes is less than any compressed snapshot has, and more than a file with its checksum.
const minSnapshotBytes = 256

// warnOfIgnoredFiles names the files in the source's directory that are newer than the plan's backups, and may be
// snapshots in a form that a restore does not read. An operator who names a file or a time does not ask for the newest.
func (p *Plan) warnOfIgnoredFiles() {
	dir := p.Stores[0].Directory
	if dir == "" || p.File != "" || p.To != "" {
		return
	}

	var newest string
	var newer int
	restored := p.date()
	newestDate := restored
	paths, _ := listFiles(dir, isIgnoredName) // the directory has just been read
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() || info.Size() < minSnapshotBytes {
			continue
		}

		date := ignoredFileDate(info)
		if date.After(restored) {
			newer++
		}
		if date.After(newestDate) {
			newest, newestDate = path, date
		}
	}

	if newer > 0 {
		p.warnings = append(p.warnings, fmt.Sprintf("ignored %q, which is newer than the restored state, because only files named *.db or *.db.age are read "+
			"(newer files that were ignored: %d); if it is a snapshot, decompress or rename it on every host, and repeat the command", newest, newer))
	}
}

// date returns the approximate time of the newest state of the plan.
func (p Plan) date() time.Time {
	if p.file != nil {
		return p.file.Date
	}
	return p.Windows[len(p.Windows)-1].Last.Time
}

// isIgnoredName reports whether a name is neither that of a backup, nor that of a hidden or unfinished file.
func isIgnoredName(name string) bool {
	_, automatic := backup.ParseName(name)
	otherObject := strings.HasPrefix(name, "conclave-") && !strings.Contains(name, ".db")
	incomplete := strings.HasPrefix(name, ".") || strings.HasSuffix(name, ".part")
	isBackup := automatic || otherObject || isFileName(name)
	return !isBackup && !incomplete
}

// ignoredFileDate prefers the date in the name, because an old snapshot may have been compressed or copied later.
func ignoredFileDate(info fs.FileInfo) time.Time {
	stem, _, _ := strings.Cut(info.Name(), ".db")
	if date, err := time.Parse(timerLayout, stem+".db"); err == nil {
		return date
	}
	if name, ok := backup.ParseName(stem + ".db"); ok {
		return name.Time
	}
	return info.ModTime()
}

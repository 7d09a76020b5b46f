package printing

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// Backup is a backup that a cluster has taken. The newest of each branch is marked.
type Backup struct {
	Name      string    `json:"name"`
	Time      time.Time `json:"time"`
	Revision  int64     `json:"revision"`
	Size      int64     `json:"size"`
	Encrypted bool      `json:"encrypted"`
	Cluster   string    `json:"cluster"`
	Member    string    `json:"member"`
	Newest    bool      `json:"newest"`
	// Incomplete says that it lacks values that the cluster had lost.
	Incomplete bool `json:"incomplete,omitempty"`
	// Incarnation is empty for a backup that was taken below feature level 5.
	Incarnation string `json:"incarnation,omitempty"`
	// Keys are the abbreviated public keys that the backup is encrypted to, if its name lists them. It is a
	// pointer so that Backup stays comparable.
	Keys *[]string `json:"keys,omitempty"`
	// Window is set if the backup is a base for continuous backup.
	Window *BackupWindow `json:"window,omitempty"`
}

// BackupWindow is a period in which every revision can be restored.
type BackupWindow struct {
	FirstAt       time.Time `json:"first_at"`
	FirstRevision int64     `json:"first_revision"`
	LastAt        time.Time `json:"last_at"`
	LastRevision  int64     `json:"last_revision"`
}

// key names the keys that can decrypt the backup. It is empty if the backup is not encrypted.
func (b Backup) key() string {
	switch {
	case b.Keys != nil:
		return strings.Join(*b.Keys, " or ")
	case b.Encrypted:
		return "unknown"
	}
	return ""
}

func (b Backup) row() []string {
	var marks []string
	if b.Incomplete {
		marks = append(marks, "incomplete")
	}
	if b.Newest {
		marks = append(marks, "newest")
	}
	return []string{b.Name, b.Time.Format(time.RFC3339), fmt.Sprint(b.Revision), BytesText(b.Size), strings.Join(marks, " ")}
}

func (u unsupported) Backups([]Backup) error { return u.err() }

func (p *simplePrinter) Backups(all []Backup) error {
	if term.IsScreen(p.Out) && len(all) > 0 {
		return List(backupTable(all, time.Now()), "")(p.Out)
	}
	for _, b := range all {
		if _, err := fmt.Fprintln(p.Out, strings.TrimSuffix(strings.Join(b.row(), ", "), ", ")); err != nil {
			return err
		}
	}
	return nil
}

func (p *jsonPrinter) Backups(all []Backup) error { return p.write(all) }

func (p *tablePrinter) Backups(all []Backup) error {
	rows := make([][]string, 0, len(all))
	for _, b := range all {
		rows = append(rows, b.row())
	}
	return writeTable(p.out, []string{"name", "time", "revision", "size", ""}, rows)
}

func (p *fieldsPrinter) Backups(all []Backup) error {
	for _, b := range all {
		p.field("Name", b.Name)
		p.field("Time", b.Time.Format(time.RFC3339))
		p.field("Revision", b.Revision)
		p.field("Size", b.Size)
		p.field("Newest", b.Newest)
	}
	return nil
}

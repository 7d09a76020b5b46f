package backup

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

const recordFile = "record.json"

// record stores the results of a member's uploads across restarts. A listing cannot replace
// it: a name does not show whether the object was verified, nor which key it was encrypted to.
// Losing the record costs one extra backup.
type record struct {
	// The last backup that this member stored and verified.
	Name     string    `json:"name,omitempty"`
	Size     int64     `json:"size,omitempty"`
	Time     time.Time `json:"time,omitzero"` // of the snapshot, by this member's clock
	Settings string    `json:"settings,omitempty"`
	// Unverified are the uploads that were started and not verified. They may exist in the store.
	Unverified []string `json:"unverified,omitempty"`
}

func (k *Keeper) loadRecord() {
	text, err := durable.ReadChecked(filepath.Join(k.opts.Dir, recordFile))
	if err != nil || json.Unmarshal(text, &k.record) != nil {
		k.record = record{}
	}
}

func (k *Keeper) saveRecord() error {
	text, err := json.Marshal(k.record)
	if err != nil {
		return err
	}
	return durable.WriteChecked(filepath.Join(k.opts.Dir, recordFile), text, 0o600)
}

// recorded returns the backup in the record, unless it is another cluster's or its age is unknown.
func (k *Keeper) recorded() (Good, bool) {
	name, ok := ParseName(k.record.Name)
	age := k.opts.Now().Sub(k.record.Time)
	return Good{Name: name, Size: k.record.Size, At: time.Now().Add(-age), Settings: k.record.Settings}, ok && age >= 0 && k.mayOwn(name)
}

// mayOwn reports whether a name is compatible with the identity of this cluster.
func (k *Keeper) mayOwn(name Name) bool {
	return name.Cluster == k.opts.Cluster && (name.Incarnation == "" || name.Incarnation == k.incarnation())
}

func (k *Keeper) incarnation() string {
	if k.opts.Incarnation == nil {
		return ""
	}
	return k.opts.Incarnation()
}

// PublicKeys returns the keys of Options.To as text, sorted.
func (o Options) PublicKeys() []string {
	var keys []string
	for _, to := range o.To {
		if key, ok := to.(fmt.Stringer); ok {
			keys = append(keys, key.String())
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// KeyIDs returns the value of Name.Keys for these options. A name has room for the first 8 keys.
func (o Options) KeyIDs() string {
	keys := o.PublicKeys()
	keys = keys[:min(len(keys), 8)]
	// The ID of a key is its last 8 characters.
	for i, key := range keys {
		keys[i] = key[max(len(key)-8, 0):]
	}
	if ids := strings.Join(keys, "_"); keyIDs().MatchString(ids) {
		return ids
	}
	return "" // not age's own kind of key
}

// settings returns the value of Good.Settings for these options. Only a command is part of it:
// other stores are listed to see whether they have the backup.
func (o Options) settings() string {
	c, _ := o.Store.(command)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", o.PublicKeys(), c.line))
	return fmt.Sprintf("%x", sum[:8])
}

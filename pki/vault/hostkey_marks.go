package vault

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// A host key file records which CAs and cluster secrets its cluster stopped trusting, because a
// restore can bring them back. The records are comments, which earlier versions ignore:
//
//	#distrusted DOMAIN GENERATION           an evicted host had the CAs up to this generation
//	#distrusted-key DOMAIN GENERATION ID    that host had the CA or secret with this key ID
//	#replaced-key DOMAIN 0 ID               the secret with this key ID was rotated or forgotten
//
// Generation numbers start again at 1 when a restore creates new CAs, so only a key ID identifies
// a CA. The ID of a secret is that of its admission CA.
const (
	distrustLine    = "#distrusted"
	distrustKeyLine = "#distrusted-key"
	replacedKeyLine = "#replaced-key"
)

// marks are the records of one trust domain.
type marks struct {
	generation uint64          // the highest of distrustLine
	identified uint64          // the highest of distrustKeyLine
	keys       map[string]bool // by key ID in hex; true: distrusted, false: only replaced
}

// marksFor returns the records of a trust domain. The caller holds mu.
func (k *HostKey) marksFor(trustDomain string) *marks {
	if k.marks[trustDomain] == nil {
		k.marks[trustDomain] = &marks{keys: map[string]bool{}}
	}
	return k.marks[trustDomain]
}

// parseMark reads one line, and ignores it if it is not a record. The caller holds mu.
func (k *HostKey) parseMark(line string) {
	fields := strings.Fields(line)
	if len(fields) < 3 {
		return
	}
	generation, err := strconv.ParseUint(fields[2], 10, 64)
	if err != nil {
		return
	}

	switch m := k.marksFor(fields[1]); {
	case fields[0] == distrustLine:
		m.generation = max(m.generation, generation)
	case fields[0] == distrustKeyLine && len(fields) == 4:
		m.identified = max(m.identified, generation)
		m.keys[fields[3]] = true
	case fields[0] == replacedKeyLine && len(fields) == 4 && !m.keys[fields[3]]:
		m.keys[fields[3]] = false
	}
}

// appendMarks adds records to the file durably. The caller holds mu.
func (k *HostKey) appendMarks(lines []string) error {
	if len(lines) == 0 {
		return nil
	}

	f, err := os.OpenFile(k.path, os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	content, err := io.ReadAll(f)
	if err == nil {
		// The first line break ends a line that a crash cut off.
		_, err = f.Write(textfile.EncodeAppend(content, "\n"+strings.Join(lines, "\n")+"\n"))
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}

	for _, line := range lines {
		k.parseMark(line)
	}
	return nil
}

// Distrusted returns the highest generation of CAs in a trust domain whose keys an evicted host
// had, or 0 if this host knows of no eviction.
func (k *HostKey) Distrusted(trustDomain string) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.marksFor(trustDomain).generation
}

// Distrust records that an evicted host may have the keys of the CAs up to a generation.
func (k *HostKey) Distrust(trustDomain string, generation uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.marksFor(trustDomain).generation >= generation {
		return nil
	}
	return k.appendMarks([]string{fmt.Sprintf("%s %s %d", distrustLine, trustDomain, generation)})
}

// DistrustKeys is Distrust with the key IDs of those CAs and of the secrets that the evicted host
// had. If the eviction is new to this host, all secrets that were replaced before it are distrusted too.
func (k *HostKey) DistrustKeys(trustDomain string, generation uint64, ids ...[]byte) error {
	k.mu.Lock()
	m := k.marksFor(trustDomain)
	add := map[string]bool{}
	for _, id := range ids {
		if hexID := hex.EncodeToString(id); !m.keys[hexID] {
			add[hexID] = true
		}
	}
	for hexID, distrusted := range m.keys {
		if !distrusted && len(add) > 0 {
			add[hexID] = true
		}
	}

	var lines []string
	for _, hexID := range slices.Sorted(maps.Keys(add)) {
		lines = append(lines, fmt.Sprintf("%s %s %d %s", distrustKeyLine, trustDomain, generation, hexID))
	}
	err := k.appendMarks(lines)
	k.mu.Unlock()
	if err != nil {
		return err
	}

	return k.Distrust(trustDomain, generation)
}

// MarkReplaced records that the cluster no longer accepts the secret with this key ID.
func (k *HostKey) MarkReplaced(trustDomain string, id []byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, known := k.marksFor(trustDomain).keys[hex.EncodeToString(id)]; known {
		return nil
	}
	return k.appendMarks([]string{fmt.Sprintf("%s %s 0 %x", replacedKeyLine, trustDomain, id)})
}

// Marked reports whether the CA or secret with this key ID was replaced, and whether an evicted
// host had it.
func (k *HostKey) Marked(trustDomain string, id []byte) (replaced, distrusted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	distrusted, replaced = k.marksFor(trustDomain).keys[hex.EncodeToString(id)]
	return replaced, distrusted
}

// Unidentified is Distrusted for an eviction that was recorded without key IDs, as version 0.2.0
// does. Any CA up to that generation may then be one that the evicted host had.
func (k *HostKey) Unidentified(trustDomain string) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if m := k.marksFor(trustDomain); m.generation > m.identified {
		return m.generation
	}
	return 0
}

// KeyID returns the key ID of the secret's admission CA. It is not secret.
func (s *Secret) KeyID() []byte { return s.admission.Certificate().SubjectKeyId }

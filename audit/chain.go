package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"
)

// Hash is the hash of a record: the SHA-256 of its line up to the hash itself. The line
// contains the hash of the record before.
type Hash = [sha256.Size]byte

// Head is the newest record of a chain: its number, from 1, and its hash. The zero Head is
// that of an empty chain.
type Head struct {
	Seq  uint64
	Hash Hash
}

// linePrefix is how every line begins.
const linePrefix = `{"seq":`

// hashMark separates the hashed part of a line from the hash.
const hashMark = `,"hash":"`

// lineSuffixLen is the length of a line's end after the hashed part, including the newline.
const lineSuffixLen = len(hashMark) + 2*sha256.Size + len("\"}\n")

// chain turns records into lines.
type chain struct {
	Head
	member string // hexadecimal
}

// beginLine appends the beginning of the next line.
func (c *chain) beginLine(b []byte, at time.Time) []byte {
	b = append(b, linePrefix...)
	b = strconv.AppendUint(b, c.Seq+1, 10)
	b = appendTime(b, "time", at)
	return appendText(b, "member", c.member)
}

// endLine appends the end of the line that begins at from, which becomes the head.
func (c *chain) endLine(b []byte, from int) []byte {
	b = append(appendName(b, "prev"), '"')
	b = hex.AppendEncode(b, c.Hash[:])
	b = append(b, '"')
	c.Seq++
	c.Hash = sha256.Sum256(b[from:])
	b = append(b, hashMark...)
	b = hex.AppendEncode(b, c.Hash[:])
	return append(b, "\"}\n"...)
}

func (c *chain) record(b []byte, r *Record) []byte {
	from := len(b)
	return c.endLine(appendRecord(c.beginLine(b, r.Time), r), from)
}

// The events of the log itself.
const (
	eventStart   = "start"
	eventStop    = "stop"
	eventDropped = "dropped"
)

func (c *chain) event(b []byte, at time.Time, name string, facts ...Fact) []byte {
	from := len(b)
	b = appendText(c.beginLine(b, at), "event", name)
	for _, f := range facts {
		b = appendFact(b, f)
	}
	return c.endLine(b, from)
}

// link has the fields of a line that form the chain.
type link struct {
	Seq    uint64 `json:"seq"`
	Member string `json:"-"`
	Event  string `json:"event"`
	Prev   string `json:"prev"`
	// Late is a fact of a start event, and Records one of a dropped event. Any type is accepted, because the
	// record of a request may have a fact with the same name.
	Late    json.RawMessage `json:"late"`
	Records json.RawMessage `json:"records"`

	prev, hash Hash
	hashValid  bool // the hash is that of the line
}

// parseLine parses a line without its newline. ok is false if the line is not a record. An edited record
// still parses, but l.hashValid is false.
func parseLine(line []byte) (l link, ok bool) {
	hashedEnd := len(line) - (lineSuffixLen - 1)
	if hashedEnd <= 0 || !bytes.HasPrefix(line[hashedEnd:], []byte(hashMark)) || !bytes.HasSuffix(line, []byte(`"}`)) {
		return l, false
	}
	if json.Unmarshal(line, &l) != nil || l.Seq == 0 || !decodeHash(&l.prev, []byte(l.Prev)) {
		return l, false
	}
	hashStart := hashedEnd + len(hashMark)
	if !decodeHash(&l.hash, line[hashStart:hashStart+2*sha256.Size]) {
		return l, false
	}

	// A record that revokes a member's certificates has two "member" fields. The first one names the writer.
	_, rest, _ := bytes.Cut(line, []byte(`,"member":"`))
	writer, _, _ := bytes.Cut(rest, []byte(`"`))
	l.Member = string(writer)

	l.hashValid = sha256.Sum256(line[:hashedEnd]) == l.hash
	return l, true
}

func decodeHash(to *Hash, text []byte) bool {
	if len(text) != 2*sha256.Size {
		return false
	}
	_, err := hex.Decode(to[:], text)
	return err == nil
}

package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// The requests of kube-apiserver to its store. They are all that bench record knows: it refuses
// to record others.
const (
	reqCreate       = "create"        // if the key does not exist: put
	reqCreateLeased = "create leased" // the same, with a lease
	reqUpdate       = "update"        // if the key is unchanged: put; otherwise get
	reqUpdateLeased = "update leased" // the same, with a lease
	reqDelete       = "delete"        // if the key is unchanged: delete; otherwise get
	reqGet          = "get"           // one key
	reqList         = "list"          // a page of a prefix
	reqCount        = "count"         // of the keys with a prefix
	reqWatch        = "watch"         // a prefix from a revision on, with prev_kv and progress_notify
	reqFollow       = "watch key"     // one key from a revision on
	reqProgress     = "progress"      // ask a stream of watches for its revision
	reqGrant        = "grant"         // a lease
	reqMark         = "mark"          // if the key has this version: put; otherwise get. It elects the API server that compacts
	reqCompact      = "compact"
	reqStatus       = "status"
)

// The causes of requests.
const (
	causeRenewal    = "renewal"    // a node renews its lease
	causeReport     = "report"     // a node reports its status
	causePod        = "pod"        // a pod is created, bound and started
	causeEnd        = "end"        // a pod is stopped and deleted
	causeRead       = "read"       // a client lists pods, and wants the newest state
	causeStart      = "start"      // an API server starts
	causeCompaction = "compaction" // an API server compacts the history
)

// recording lists the requests of a real kube-apiserver to its store, by cause.
type recording struct {
	Version     string
	Connections int // of one API server
	Causes      map[string][]recorded
}

// recorded are requests that one cause has on average.
type recorded struct {
	Request   string
	Resources []string // first parts of the keys, below /registry/
	Times     float64  // for each of the resources
	Bytes     sizes    `json:",omitempty"` // of the values
}

// sizes are the least, the quartiles and the greatest of many sizes.
type sizes []int

//go:embed recording.json
var recordingText []byte

func readRecording() (r recording, err error) {
	if err := json.Unmarshal(recordingText, &r); err != nil {
		return r, fmt.Errorf("recording.json: %w; make it again with bench record", err)
	}
	return r, nil
}

// sizesOf returns the sizes that stand for all of them.
func sizesOf(all []int) sizes {
	all = slices.Sorted(slices.Values(all))
	if all[len(all)-1] == 0 {
		return nil
	}
	last := len(all) - 1
	return sizes{all[0], all[last/4], all[last/2], all[last*3/4], all[last]}
}

// pick returns a random size with the distribution of the recorded ones.
func (s sizes) pick() int {
	if len(s) == 0 {
		return 0
	}
	n := rand.IntN(len(s) - 1)
	return s[n] + rand.IntN(s[n+1]-s[n]+1)
}

// text is the recording with one line for each kind of request.
func (r recording) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "{\n \"Version\": %q,\n \"Connections\": %d,\n \"Causes\": {", r.Version, r.Connections)
	for i, cause := range []string{causeRenewal, causeReport, causePod, causeEnd, causeRead, causeStart, causeCompaction} {
		fmt.Fprintf(&b, "%s\n  %q: [", strings.Repeat(",", min(i, 1)), cause)
		for n, row := range r.Causes[cause] {
			line, _ := json.Marshal(row) // strings and numbers only
			fmt.Fprintf(&b, "%s\n   %s", strings.Repeat(",", min(n, 1)), line)
		}
		b.WriteString("\n  ]")
	}
	b.WriteString("\n }\n}\n")
	return b.String()
}

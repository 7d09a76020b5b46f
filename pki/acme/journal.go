package acme

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// Pauses after failed attempts double from the first to the longest. Let's Encrypt allows five
// failed validations of a name at once and another one every 12 minutes. It blocks a name after
// 1,152 consecutive ones, and forgives one a day.
const (
	minBackoff      = time.Second
	rejectedBackoff = time.Minute
	maxBackoff      = time.Hour

	dailyAfter   = 100 // failures
	dailyBackoff = 24 * time.Hour
)

// reissueDelays are the times from issuing a certificate that cannot be used to ordering its
// replacement. The last one repeats. Let's Encrypt issues five certificates for the same hosts at
// once, and another one every 34 hours.
var reissueDelays = []time.Duration{time.Minute, time.Hour, 48 * time.Hour}

// journal records the attempts since the last stored certificate. It is written before each
// request that a server counts, so that restarts and crashes do not shorten any pause.
type journal struct {
	path string

	// The options that the other fields apply to.
	Directory string   `json:"directory"`
	Hosts     []string `json:"hosts"`
	Settings  string   `json:"settings"`

	Written    time.Time `json:"written"`
	RetryAfter time.Time `json:"retry_after,omitzero"` // as the server has asked
	Failures   int       `json:"failures"`
	NotBefore  time.Time `json:"not_before,omitzero"` // the end of the pause after the last failure

	// Issued counts the certificates that the server has or may have issued, the last at IssuedAt.
	Issued   int             `json:"issued"`
	IssuedAt time.Time       `json:"issued_at,omitzero"`
	Order    *finalizedOrder `json:"order,omitempty"`
}

// finalizedOrder has what is needed to download the certificate of an order again.
type finalizedOrder struct {
	URL   string   `json:"url"`
	Hosts []string `json:"hosts"`
	Key   string   `json:"key"` // PEM
}

// openJournal reads the journal, and drops what does not apply to these options.
func openJournal(o Options) *journal {
	j := &journal{
		path: filepath.Join(o.Dir, journalFile), Directory: o.Directory, Hosts: slices.Sorted(slices.Values(o.Hosts)),
		Settings: strings.Join([]string{o.Challenge, o.Listen, o.Email, o.EABFile}, " "),
	}

	var old journal
	text, err := durable.ReadChecked(j.path)
	if err == nil {
		err = json.Unmarshal(text, &old)
	}
	if ignoreMissing(err) != nil {
		o.Log.Warn().Err(err).Str("file", j.path).Msg("ignoring an unreadable record of earlier ACME orders")
	}
	if err != nil || old.Directory != j.Directory {
		return j
	}

	j.Written = old.Written
	j.RetryAfter = old.RetryAfter
	if slices.Equal(old.Hosts, j.Hosts) {
		j.Issued = old.Issued
		j.IssuedAt = old.IssuedAt
		j.Order = old.Order
		if old.Settings == j.Settings {
			j.Failures = max(old.Failures, 0)
			j.NotBefore = old.NotBefore
		}
	}
	return j
}

func (j *journal) save(now time.Time) error {
	j.Written = now
	text, err := json.MarshalIndent(j, "", "  ")
	if err == nil {
		err = durable.WriteChecked(j.path, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("record the order: %w", err)
	}
	return nil
}

// wait returns the time until the next attempt is allowed. A clock that was set back does not
// extend a pause beyond its full length.
func (j *journal) wait(now time.Time) time.Duration {
	if clockShift := now.Sub(j.Written); clockShift < 0 {
		for _, t := range []*time.Time{&j.Written, &j.RetryAfter, &j.NotBefore, &j.IssuedAt} {
			if !t.IsZero() {
				*t = t.Add(clockShift)
			}
		}
	}
	return max(j.RetryAfter.Sub(now), j.NotBefore.Sub(now), 0)
}

// reissueAt returns when another certificate may be ordered.
func (j *journal) reissueAt() time.Time {
	if j.Issued <= 0 {
		return time.Time{}
	}
	return j.IssuedAt.Add(reissueDelays[min(j.Issued, len(reissueDelays))-1])
}

// backoff returns the pause after a failure that follows n others.
func backoff(first time.Duration, n int) time.Duration {
	if first == rejectedBackoff && n >= dailyAfter {
		return jitter(dailyBackoff)
	}
	b := wait.Backoff{Min: first, Max: maxBackoff}
	return jitter(b.Delay(n))
}

// jitter adds up to a tenth, so that members that were started together do not retry together.
func jitter(d time.Duration) time.Duration { return d + rand.N(d/10+1) }

package member

import (
	"time"

	"github.com/conclave-kv/conclave/member/corruption"
)

// These are the defaults of Config's fields. The server's flags and the API refer to them.
const (
	DefaultQuota                = 2 << 30 // bytes, as in etcd
	DefaultElectionTimeout      = time.Second
	DefaultCompactHashCheckTime = corruption.DefaultCompactedEvery
	DefaultTokenTTL             = 5 * time.Minute
)

// RequestTimeout returns how long a client's request may take from its proposal to its response. As in etcd,
// that is 5 s for the disk plus two election timeouts.
func RequestTimeout(election time.Duration) time.Duration { return 5*time.Second + 2*election }

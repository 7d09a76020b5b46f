package deploy

import (
	"sync"

	"github.com/conclave-kv/conclave/test/testproc"
)

// buildBinary returns the path of a static conclave binary, which runs in an empty root directory.
var buildBinary = sync.OnceValues(func() (string, error) { return testproc.Build("cmd/conclave", []string{"CGO_ENABLED=0"}) })

package adoption

import (
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/mesh"
)

// codeRefused marks the errors that a retry does not resolve.
const codeRefused = 1

var (
	errStarting  = errors.New("the member is still starting")
	errNotLeader = errors.New("the cluster has no stable leader")
)

func refuse(format string, args ...any) error {
	return &mesh.CallError{Code: codeRefused, Text: fmt.Sprintf(format, args...)}
}

// IsRefusal reports whether an error of Adopt needs the operator's attention before another attempt.
func IsRefusal(err error) bool {
	failed, ok := errors.AsType[*mesh.CallError](err)
	return ok && failed.Code == codeRefused
}

package outage

import (
	"context"
	"time"
)

// Run is Within for a call without a context or a result.
func Run(timeout time.Duration, resource string, f func() error) error {
	_, err := Within(context.Background(), timeout, resource, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

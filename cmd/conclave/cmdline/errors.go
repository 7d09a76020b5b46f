package cmdline

import (
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// ErrorText returns an error as the program prints it. etcd's client tools keep Go's wording.
func ErrorText(app *cli.App, err error) string {
	if Strict(app) {
		return err.Error()
	}
	return exit.Readable(err)
}

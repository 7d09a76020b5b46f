package datadir

import (
	"os"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.RunOnDisk(m)) }

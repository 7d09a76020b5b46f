package main

import (
	"os"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

func main() {
	timeline.SetLocalZone()
	std := cmdline.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
	os.Exit(runAs(programName(os.Args[0]), os.Args[1:], std))
}

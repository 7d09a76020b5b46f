//go:build !linux

package main

import (
	"errors"
	"os"
)

func uncache(*os.File) error { return errors.New("-cold needs Linux") }

func cpuSeconds(int) (float64, error) { return 0, errors.New("measuring CPU time needs Linux") }

//go:build !linux

package main

// raiseTimerSlack does nothing, because only Linux has the setting.
func raiseTimerSlack() {}

// Package loglimit suppresses repeated log lines. Keys allows one line per key and interval. Lines does
// so with a growing interval, for conditions that last for days. Burst limits the total rate of lines
// that clients can cause.
//
// It must not know what the lines say. It owns no goroutine; a Burst has a timer while lines arrive.
package loglimit

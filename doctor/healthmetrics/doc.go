// Package healthmetrics exports what conclave status would say as metrics, so that alerts need no second model of
// the cluster's health.
//
// An evaluation asks every member, so it runs in the background, and only while somebody scrapes. A scrape waits for
// nothing: it gets the last result, or the health "unknown" if that is old.
//
// The package must not know how the status is found. Run is its only goroutine.
package healthmetrics

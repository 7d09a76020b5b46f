// Package prom registers Prometheus collectors. It must not know what they count.
// It owns no goroutines.
package prom

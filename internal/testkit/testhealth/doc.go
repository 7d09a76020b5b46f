// Package testhealth checks that a test has provoked a condition of package health.
//
// It must not know how conditions are found. It owns no goroutine.
package testhealth

// Package registrant lets the caller of a discovery lookup choose what it registers, after it has seen the registry.
// A registration cannot be changed, so the choice must come first. The Chooser travels in the lookup's context, as
// the hooks of net/http/httptrace do, because the sources of peers are public API.
//
// It must not know how a registry is read or what a host chooses, and owns no goroutine.
package registrant

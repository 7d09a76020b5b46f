// Package profiling serves /debug/pprof/ with the paths, parameters and responses of net/http/pprof.
// Importing that package would also register them on http.DefaultServeMux, in every program that
// embeds a member.
//
// It must not know who may request a profile, or how long a response may take. It owns no goroutine.
package profiling

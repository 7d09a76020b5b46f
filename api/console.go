package api

import (
	"net/http"

	"github.com/conclave-kv/conclave/api/jsongateway"
)

// consolePath is the path of the console. Its files contain this path too.
const consolePath = "/console/"

// consoleDisabled is the response of a console port while authentication is off, when every caller
// would be an administrator.
const consoleDisabled = "This port does not require a client certificate, so it serves the console only while authentication is enabled: " +
	"run \"conclave auth enable\" first, or use the client port."

// mountConsole adds the console to mux, if it is enabled.
func (h *handlers) mountConsole(mux *http.ServeMux) {
	if h.opts.Console != nil {
		mux.Handle(consolePath, withDeadlines(responseTimeout, h.opts.Console))
	}
}

// console returns the handler for the console sockets. Users get the console and the JSON
// gateway. Without a token or a certificate, a client can load the files and sign in.
func (h *handlers) console() http.Handler {
	mux := http.NewServeMux()
	h.mountConsole(mux)
	if h.gateway != nil {
		mux.Handle("/v3/", h.gateway)
	}
	mux.Handle("GET /{$}", http.RedirectHandler(consolePath, http.StatusSeeOther))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !h.opts.Backend.AuthView().Enabled() {
			w.Header().Set("Connection", "close") // its body is not read
			http.Error(w, consoleDisabled, http.StatusForbidden)
			return
		}
		mux.ServeHTTP(w, jsongateway.RequireUser(r))
	})
}

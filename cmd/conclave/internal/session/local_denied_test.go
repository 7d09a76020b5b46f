package session

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestRequiresTLS_notIfPlaintextIsServed(t *testing.T) {
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	secure := httptest.NewTLSServer(http.NotFoundHandler())
	defer secure.Close()

	if RequiresTLS(plain.Listener.Addr().String()) || !RequiresTLS(secure.Listener.Addr().String()) {
		t.Error("only the second server requires TLS")
	}
}

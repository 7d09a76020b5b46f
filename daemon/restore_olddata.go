package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
)

// serveAccess sends the access that restore.Status.Serves names to another host that restores.
func (r *restorer) serveAccess(w http.ResponseWriter, request *http.Request) {
	var content []byte
	if r.restoreStatus().Phase == restore.Restored {
		content, _ = r.host.Dir.RestoredAccess() // there is none if no host had later data
	} else if served := r.servedAccess.Load(); served != nil {
		content = *served
	}

	if len(content) == 0 || request.Method != http.MethodGet {
		http.NotFound(w, request)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(content) // the other host verifies it
}

// fetchAccess returns the content of the file that want identifies, from this host or from one of peers.
func (r *restorer) fetchAccess(ctx context.Context, want restore.Access) ([]byte, error) {
	if r.survey.Access == want {
		return r.survey.AccessFile, nil
	}

	failure := errors.New("no host has it any more")
	for _, peer := range slices.DeleteFunc(slices.Clone(r.peers), func(p restore.Status) bool { return p.Serves() != want }) {
		content, err := r.client.Download(ctx, peer.URL, host.RestoreAccessPath, want.Size)
		if err == nil && datadir.AccessSum(content) == want.SHA256 {
			return content, nil
		}
		if err == nil {
			err = errors.New("it has sent other data")
		}
		failure = fmt.Errorf("%s: %w", peer.Host, err)
	}
	return nil, fmt.Errorf("cannot fetch the users and revocations of the newest old data: %w", failure)
}

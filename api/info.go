package api

import (
	"encoding/json"
	"expvar"
	"net/http"
	"os"
	"slices"
	"syscall"

	"github.com/conclave-kv/conclave/internal/base/version"
)

// notDecided is the cluster version before the cluster has committed one.
const notDecided = "not_decided"

// versionResponse has etcd's fields in etcd's order, followed by our own.
type versionResponse struct {
	Server   string `json:"etcdserver"`
	Cluster  string `json:"etcdcluster"`
	Storage  string `json:"storage"`
	Conclave string `json:"conclave"`
}

func (h *handlers) version(w http.ResponseWriter, r *http.Request) {
	if !requireGET(w, r) {
		return
	}
	v := versionResponse{
		Server:   version.EtcdServer,
		Cluster:  h.opts.Backend.ClusterVersion(),
		Storage:  version.Storage,
		Conclave: version.Conclave,
	}
	if v.Cluster == notDecided || v.Cluster == "" {
		v.Cluster = notDecided
		v.Storage = "unknown"
	}
	writeJSON(w, http.StatusOK, v)
}

// vars serves /debug/vars: the variables that the process publishes (command line and memory),
// and its limit of file descriptors.
func (h *handlers) vars(w http.ResponseWriter, r *http.Request) {
	if !requireGET(w, r) {
		return
	}
	all := make(map[string]json.RawMessage)
	expvar.Do(func(kv expvar.KeyValue) { all[kv.Key] = json.RawMessage(kv.Value.String()) })
	all["cmdline"], _ = json.Marshal(h.commandLine())
	var lim syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &lim); err == nil {
		all["file_descriptor_limit"], _ = json.Marshal(lim.Cur)
	}
	writeJSON(w, http.StatusOK, all)
}

func (h *handlers) commandLine() []string {
	args := slices.Clone(os.Args)
	if hide := h.opts.HideSecrets; hide != nil {
		for i, arg := range args {
			args[i] = string(hide([]byte(arg)))
		}
	}
	return args
}

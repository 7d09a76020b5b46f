package testproc

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Host has the addresses, files and command of one member. Unlike a Member, it returns errors, and its
// owner must kill its process. Changes to its fields take effect at the next start.
type Host struct {
	URLs
	Name    string
	Home    string // the working directory
	DataDir string
	Log     string // the file with the output of all starts

	Program string
	Args    []string // Start appends the flags for Name, DataDir and URLs
	Env     []string
	Process *Process // of its last start
}

// NewHost reserves ports for a member, and creates the directory home for its data and its log.
func NewHost(name, home, scheme string) (*Host, error) {
	urls, err := NewURLs(scheme)
	if err != nil {
		return nil, err
	}

	h := &Host{URLs: urls, Name: name, Home: home, Env: Environ()}
	h.DataDir = filepath.Join(home, "data")
	h.Log = filepath.Join(home, name+".log")
	return h, os.MkdirAll(home, 0o700)
}

// Peer returns the host's entry for InitialCluster.
func (h *Host) Peer() (name, peerURL string) { return h.Name, h.PeerURL }

// Start starts the member and does not wait.
func (h *Host) Start() error {
	args := slices.Concat(h.Args, h.Flags(h.Name, h.DataDir))
	cmd := exec.Command(h.Program, args...)
	cmd.Dir = h.Home
	cmd.Env = h.Env

	process, err := Start(cmd, h.Log)
	if err != nil {
		return fmt.Errorf("start %s: %w", h.Name, err)
	}
	h.Process = process
	return nil
}

package consoleproxy

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
)

// OpenBrowser opens the link in the user's browser. Other users can read a process's arguments, so
// the browser gets a private file that redirects to the link. The file is deleted when the link is
// used, or by Close. Call it at most once.
func (p *Proxy) OpenBrowser() error {
	opener := "xdg-open"
	if runtime.GOOS == "darwin" {
		opener = "open"
	} else if os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "" {
		return errors.New("there is no graphical display")
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	var err error
	if p.launcher, err = os.MkdirTemp("", "conclave-console-"); err != nil {
		return err
	}
	path := filepath.Join(p.launcher, "console.html")
	page := fmt.Sprintf(`<!doctype html><meta http-equiv="refresh" content="0;url=%[1]s"><title>conclave</title><a href="%[1]s">Open the console</a>`, p.Link())
	if err := os.WriteFile(path, []byte(page), 0o600); err != nil {
		return err
	}

	cmd := exec.Command(opener, path)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not close the browser
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // it may run as long as the browser does
	return nil
}

// removeLauncher deletes the file of OpenBrowser, if there is one. The caller holds p.mu.
func (p *Proxy) removeLauncher() error {
	if err := os.RemoveAll(p.launcher); err != nil {
		return err
	}
	p.launcher = ""
	return nil
}

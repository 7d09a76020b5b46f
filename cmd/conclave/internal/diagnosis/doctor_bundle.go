package diagnosis

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/version"
)

// logTailBytes is how much of each log file a bundle includes.
const logTailBytes = 256 << 10

type bundleFile struct {
	name string
	text []byte
}

// writeBundle collects what a bug report needs. The file must not exist yet.
func (p *doctorTarget) writeBundle(ctx context.Context, path string, results []doctor.Result) (err error) {
	ctx, cancel := context.WithTimeout(ctx, doctor.Limit)
	defer cancel()
	files, err := p.collect(ctx, results)
	if err != nil {
		return err
	}

	out, err := os.OpenFile(filepath.Clean(path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("--bundle %s already exists: choose another file name", path)
	}
	if err != nil {
		return fmt.Errorf("--bundle: %w", err)
	}
	defer func() { err = errors.Join(err, out.Close()) }()

	packed := gzip.NewWriter(out)
	archive := tar.NewWriter(packed)
	for _, f := range files {
		header := &tar.Header{Name: "conclave-doctor/" + f.name, Mode: 0o600, Size: int64(len(f.text)), ModTime: time.Now()}
		if err := archive.WriteHeader(header); err != nil {
			return fmt.Errorf("--bundle: %w", err)
		}
		if _, err := archive.Write(f.text); err != nil {
			return fmt.Errorf("--bundle: %w", err)
		}
	}
	return errors.Join(archive.Close(), packed.Close())
}

func (p *doctorTarget) collect(ctx context.Context, results []doctor.Result) ([]bundleFile, error) {
	members := p.Patient.Members(ctx)
	files := []bundleFile{{"version.txt", fmt.Appendf(nil, "conclave %s, etcd's API %s, %s, %s/%s\n",
		version.Conclave, version.EtcdServer, runtime.Version(), runtime.GOOS, runtime.GOARCH)}}
	for name, value := range map[string]any{"checks.json": withoutPasswordCheck(results), "members.json": members} {
		text, err := json.MarshalIndent(value, "", "  ")
		if err != nil {
			return nil, err
		}
		files = append(files, bundleFile{name, text})
	}

	var metrics func(context.Context, string) []byte
	if p.client != nil {
		metrics = p.client.Metrics
	} else {
		metrics = p.host.Metrics
	}
	for i, text := range mapParallel(members, func(m doctor.Member) []byte { return metrics(ctx, m.At) }) {
		if len(text) > 0 {
			files = append(files, bundleFile{fmt.Sprintf("metrics-%d.txt", i+1), append([]byte("# of "+members[i].At+"\n"), text...)})
		}
	}

	if p.settings == nil {
		return files, nil
	}
	files = append(files, bundleFile{"settings.txt", []byte(p.settings.Config.Public())})
	for i, path := range p.settings.Config.LogOutputs {
		if text := logTail(path); len(text) > 0 {
			files = append(files, bundleFile{fmt.Sprintf("log-%d.txt", i+1), config.WithoutKeys(text)})
		}
	}

	for i := range files {
		files[i].text = p.settings.Config.WithoutSecrets(files[i].text)
	}
	return files, nil
}

// logTail returns the last complete lines of a log, or nil if it is not a regular file.
func logTail(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, err := os.Open(filepath.Clean(path))
	if err != nil {
		return nil
	}
	defer file.Close() //nolint:errcheck // read-only

	_, err = file.Seek(-logTailBytes, io.SeekEnd)
	truncated := err == nil // the seek fails if the file is shorter
	text, err := io.ReadAll(io.LimitReader(file, logTailBytes))
	if err != nil {
		return nil
	}

	if _, completeLines, found := strings.Cut(string(text), "\n"); truncated && found {
		return []byte(completeLines)
	}
	return text
}

package renewal

import (
	"fmt"
	"os"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// readAfterCrash is read for a caller that has the lock. A renewal that was killed may have replaced the key, and
// left the certificate under its temporary name. finished says that it was put in place.
func (j Job) readAfterCrash() (h *Holding, finished bool, err error) {
	if h, err = read(j.Paths, j.Passphrases); err != nil {
		return nil, false, err
	}

	var leftovers []string
	for _, f := range h.files() {
		leftovers = append(leftovers, durable.Leftovers(f.Path)...)
	}
	if len(leftovers) == 0 || h.Key == nil { // without the key, one of them may still be needed
		return h, false, nil
	}

	if staged := stagedCertificate(h); staged != nil {
		finished = true
		err = durable.WriteFiles(durable.File{Path: h.CertFile.Path, Data: staged.Content, Access: h.CertFile.Access})
	}
	if err != nil {
		return nil, false, fmt.Errorf("finish an interrupted renewal of %s: %w", h.CertFile.Path, err)
	}

	for _, path := range leftovers {
		_ = os.Remove(path) // the next run tries again
	}
	h, err = read(j.Paths, j.Passphrases)
	return h, finished, err
}

// stagedCertificate returns the temporary file with the certificate of a key that has none, or nil.
func stagedCertificate(h *Holding) *File {
	if certificate.Matches(h.Leaf, h.Key) {
		return nil
	}

	for _, path := range durable.Leftovers(h.CertFile.Path) {
		f, err := readFile(path)
		if err != nil || f.Target != "" {
			continue
		}
		if cert, err := certificate.FirstCertificate(f.Content); err == nil && certificate.Matches(cert, h.Key) {
			return f
		}
	}
	return nil
}

package renewal

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// maxFile bounds a file in bytes. A system's bundle of CAs has a quarter of a MiB.
const maxFile = 4 << 20

// Paths name the files of one certificate.
type Paths struct {
	Cert string
	// Key may be empty for the certificate's own file, or else NAME-key.pem beside it.
	Key string
	// CACert is the file with which the certificate's holder verifies the members. It may be empty.
	CACert string
}

// A File is a file as it was read.
type File struct {
	Path    string
	Content []byte
	Access  *durable.Access
	Target  string // what a symbolic link resolves to; empty for a regular file
	Shared  bool   // it has other hard links
	// Unreplaceable is why this process could not replace the file and keep its Access. Job.Run sets it once a
	// renewal is due.
	Unreplaceable error
}

// A Holding is a certificate with its key and CA files, as they were read.
type Holding struct {
	Leaf     *x509.Certificate
	CertFile *File

	Key     crypto.Signer // nil if KeyErr is set
	KeyFile *File         // CertFile for a bundle; nil if there is none
	KeyErr  error

	// Beside is the ca.pem in the certificate's directory, and Named the file of Paths.CACert if that is another one.
	// Either may be nil.
	Beside, Named *File
}

// A FileError means that the files of a certificate cannot be used, so that a retry will not help.
type FileError struct{ error }

func (e *FileError) Unwrap() error { return e.error }

// read reads the files of a certificate. Its error is a *FileError.
func read(paths Paths, passphrases certificate.Passphrases) (*Holding, error) {
	certFile, err := readFile(paths.Cert)
	if err != nil {
		return nil, &FileError{err}
	}
	leaf, err := certificate.FirstCertificate(certFile.Content)
	if err != nil {
		return nil, &FileError{fmt.Errorf("%s contains no certificate: %w", paths.Cert, err)}
	}

	h := &Holding{Leaf: leaf, CertFile: certFile}
	h.KeyErr = h.readKey(paths.Key, passphrases)
	h.readCAs(paths.CACert)
	return h, nil
}

func (h *Holding) readKey(path string, passphrases certificate.Passphrases) (err error) {
	sibling := siblingKey(h.CertFile.Path)
	switch {
	case sameEntry(path, h.CertFile.Path), path == "" && certificate.HasKey(h.CertFile.Content):
		h.KeyFile = h.CertFile
	case path != "":
		h.KeyFile, err = readFile(path)
	default:
		h.KeyFile, err = readFile(sibling)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("no private key found in %s or %s: specify its file with --key-file", h.CertFile.Path, sibling)
		}
	}
	if err != nil {
		return err
	}

	if h.Key, err = passphrases.ParseKey(h.KeyFile.Content); err != nil {
		return fmt.Errorf("%s: %w", h.KeyFile.Path, err)
	}
	return nil
}

// readCAs omits a file that cannot be read: it then is neither used nor changed.
func (h *Holding) readCAs(named string) {
	dir := filepath.Dir(h.CertFile.Path)
	beside := filepath.Join(dir, "ca.pem")
	if contexts.IsStored(named) && sameEntry(filepath.Dir(named), dir) { // a context's copy may have any name
		beside = named
	}

	// In the directory of a CA, ca.pem is that CA's own certificate.
	_, err := os.Lstat(filepath.Join(dir, "ca-key.pem"))
	isCADir := err == nil
	if !isCADir && !h.contains(beside) {
		h.Beside, _ = readFile(beside)
	}
	if named != "" && !sameEntry(named, beside) && !h.contains(named) {
		h.Named, _ = readFile(named)
	}
}

// contains reports whether a path names the file of the certificate or its key.
func (h *Holding) contains(path string) bool {
	return sameEntry(path, h.CertFile.Path) || (h.KeyFile != nil && sameEntry(path, h.KeyFile.Path))
}

// CACert returns the file beside or around the certificate that can verify the members, or "".
func (h *Holding) CACert() string {
	switch {
	case h.bundlesCAs():
		return h.CertFile.Path
	case h.Beside != nil:
		return h.Beside.Path
	}
	return ""
}

// siblingKey returns NAME-key.pem for NAME.pem.
func siblingKey(certFile string) string {
	return strings.TrimSuffix(certFile, filepath.Ext(certFile)) + "-key.pem"
}

// sameEntry reports whether two paths name the same directory entry, so that replacing one replaces the other.
func sameEntry(a, b string) bool {
	dirA, errA := os.Stat(filepath.Dir(a))
	dirB, errB := os.Stat(filepath.Dir(b))
	sameDir := errA == nil && errB == nil && os.SameFile(dirA, dirB)
	return sameDir && a != "" && filepath.Base(a) == filepath.Base(b)
}

// readFile takes the content and the Access from one descriptor. Otherwise the owner of the directory could swap a
// link in between, and have root copy a secret to a file that it can read.
func readFile(path string) (*File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a named pipe would block
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it was only read

	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", path)
	case info.Size() > maxFile:
		return nil, fmt.Errorf("%s is too large for a certificate or key: the limit is %d MiB", path, maxFile>>20)
	}

	file := &File{Path: path}
	if file.Content, err = io.ReadAll(io.LimitReader(f, maxFile)); err != nil {
		return nil, err
	}
	if file.Access, err = durable.AccessOf(f); err != nil {
		return nil, err
	}

	if _, err := os.Readlink(path); err == nil {
		file.Target, err = filepath.EvalSymlinks(path)
		return file, err
	}
	stat, _ := info.Sys().(*syscall.Stat_t)
	file.Shared = stat != nil && stat.Nlink > 1
	return file, nil
}

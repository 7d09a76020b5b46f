package certificate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Output are the files of one certificate: NAME.pem, NAME-key.pem (0600) and
// ca.pem in one directory.
type Output struct {
	Cert, Key, CA string
}

// OutputPaths names the files for a certificate of name in dir. Characters that
// do not belong in a file name become '_'.
func OutputPaths(dir, name string) Output {
	base := strings.Map(func(r rune) rune {
		alphanumeric := r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r))
		if alphanumeric || strings.ContainsRune("._@-", r) {
			return r
		}
		return '_'
	}, name)
	base = strings.TrimLeft(base, ".-")

	// The names of a CA's files are reserved, in any case: some file systems ignore case.
	if base == "" || slices.Contains([]string{caCertFile, caKeyFile, caChainFile}, strings.ToLower(base)+".pem") {
		base = "cert-" + base
	}

	return Output{
		Cert: filepath.Join(dir, base+".pem"),
		Key:  filepath.Join(dir, base+"-key.pem"),
		CA:   filepath.Join(dir, "ca.pem"),
	}
}

// Check returns an error if Write would replace files: the certificate or its key, unless force
// is set, or a ca.pem with another CA. It is called before anything is issued.
func (o Output) Check(caPEM []byte, force bool) error {
	if !force {
		for _, path := range []string{o.Cert, o.Key} {
			if _, err := os.Lstat(path); err == nil {
				return wording.Refuse(fs.ErrExist, "%s already exists: choose another --out directory, or overwrite it with --force", path)
			}
		}
	}

	existingCA, err := os.ReadFile(o.CA)
	otherCA := err == nil && caPEM != nil && withoutOldCAs(existingCA) != withoutOldCAs(caPEM)
	switch {
	case otherCA && exists(filepath.Join(filepath.Dir(o.CA), caKeyFile)):
		return wording.Refuse(fs.ErrExist, "%s belongs to a CA directory and cannot be overwritten: choose another --out directory", o.CA)
	case errors.Is(err, fs.ErrNotExist) || caPEM == nil || force:
		return nil
	case err != nil:
		return err
	case otherCA:
		return wording.Refuse(fs.ErrExist, "%s contains another CA: choose another --out directory, or overwrite it with --force", o.CA)
	}
	return nil
}

// withoutOldCAs returns the part of a ca.pem that stays when the members give up their old certificates.
func withoutOldCAs(caPEM []byte) string {
	builtIn, _, _ := strings.Cut(string(caPEM), pemfile.OtherCAsHeading)
	return builtIn
}

// Write writes the three files durably, all or none of them. So a replaced certificate never
// lacks its key. It creates a missing directory with mode 0700. If keyPEM is empty, because the
// key is elsewhere, it writes two files. It repeats the checks of Check.
func (o Output) Write(certPEM, keyPEM, caPEM []byte, force bool) error {
	if err := durable.MkdirAll(filepath.Dir(o.Cert), 0o700); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	if err := o.Check(caPEM, force); err != nil {
		return err
	}

	files := []durable.File{{Path: o.Key, Data: keyPEM, Perm: 0o600}, {Path: o.Cert, Data: certPEM, Perm: 0o644}, {Path: o.CA, Data: caPEM, Perm: 0o644}}
	if keyPEM == nil {
		files = files[1:]
	}
	if err := durable.WriteFiles(files...); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	return nil
}

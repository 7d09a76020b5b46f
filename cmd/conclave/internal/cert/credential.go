package cert

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// A Credential is the certificate or join token that user add writes for its user.
type Credential interface {
	// Plan fails if Create could not write its files. It returns the step in words, or "" if there is nothing to do.
	Plan(current *effect.State) (step string, err error)
	// Create obtains the credential and writes it. It describes the result in w, and in a field of result.
	Create(ctx context.Context, s *session.Session, cl *clientv3.Client, w io.Writer, result session.Fields) error
	// Command returns the arguments of a command that does only this, or nil if Plan has found the files of an earlier run.
	Command() []string
}

// FileExists is the code of a problem with files that are in the way of a Credential.
const FileExists problem.Code = "file-exists"

// UserCertificate returns the Credential that is a certificate of a user, with its key, in a directory.
func UserCertificate(s *session.Session, user, dir string) Credential {
	subject := effect.SubjectOf(user)
	request := certificate.Request{Profile: certificate.ProfileClient, CN: subject}
	return &userCertificate{job: &certJob{c: s.CLI, request: request, out: certificate.OutputPaths(dir, subject)}, dir: dir}
}

type userCertificate struct {
	job  *certJob
	dir  string
	kept *signResult // the valid certificate that an earlier run has written
}

func (u *userCertificate) Command() []string {
	if u.kept != nil {
		return nil
	}
	return []string{"cert", "issue", "--cn", u.job.request.CN, "--out", u.dir}
}

func (u *userCertificate) Plan(current *effect.State) (string, error) {
	files := u.job.out
	user := u.job.request.CN
	if files.Check(nil, false) == nil {
		return fmt.Sprintf("issue a certificate of %q into %s", user, term.Escape(u.dir)), checkCreatable(u.dir)
	}

	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return "", err
	case err != nil || !isSignedByCA(pair, files.CA) || !current.LogsInAs(pair.Leaf.SerialNumber.Text(16), user):
		refusal := problem.New(FileExists, "%s has files of user %q, but not a valid certificate with its key and CA", u.dir, user)
		return "", refusal.With(problem.Do("choose another directory for --cert-out, or remove the old files"))
	}

	u.kept = &signResult{certPEM: certificate.EncodeCertificates(pair.Leaf), notAfter: pair.Leaf.NotAfter}
	return "", nil
}

// isSignedByCA reports whether a file has the CA of a client certificate.
func isSignedByCA(pair tls.Certificate, caFile string) bool {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	cas, _ := os.ReadFile(caFile) // without it, the verification fails
	options.Roots.AppendCertsFromPEM(cas)
	for _, der := range pair.Certificate[1:] {
		if intermediate, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(intermediate)
		}
	}

	_, err := pair.Leaf.Verify(options)
	return err == nil
}

func (u *userCertificate) Create(ctx context.Context, s *session.Session, cl *clientv3.Client, w io.Writer, result session.Fields) error {
	j := u.job
	if u.kept != nil {
		result["certificate"] = j.filesResult(*u.kept)
		_, err := term.Fprintf(w, "kept %s: client certificate of %q, valid until %s\n",
			j.absoluteFiles().Cert, j.request.CN, u.kept.notAfter.UTC().Format(time.RFC3339))
		return err
	}

	signed, keyPEM, err := j.issue(func(r certificate.Request) (signResult, error) { return j.requestFrom(ctx, s, cl, r) })
	if err != nil {
		return err
	}
	switch err := j.out.Write(signed.certPEM, keyPEM, signed.caPEM, false); {
	case errors.Is(err, fs.ErrExist): // its advice names the flags of cert issue
		refusal := problem.New(FileExists, "%s has the files of another certificate or CA", u.dir)
		return refusal.With(problem.Do("repeat the command with another directory for --cert-out"))
	case err != nil:
		return err
	}

	result["certificate"] = j.filesResult(signed)
	j.printFiles(w, signed)
	return nil
}

// UserToken returns the Credential that is a join token of a user, in a file or, for "-", on standard output. With
// inResult, a token for standard output becomes a part of the JSON result instead.
func UserToken(s *session.Session, user, path string, inResult bool) Credential {
	request := &pb.CreateJoinTokenRequest{User: effect.SubjectOf(user)}
	return &userToken{TokenFile{CLI: s.CLI, Path: path, Request: request, asJSON: inResult}}
}

type userToken struct{ file TokenFile }

func (u *userToken) Command() []string {
	if u.file.Check() != nil {
		return nil
	}
	return []string{"join-token", "create", "--user", u.file.Request.GetUser(), "--out", u.file.Path}
}

// Plan accepts a file with an earlier token of the same user. A token works once, so each run creates a new one.
func (u *userToken) Plan(*effect.State) (string, error) {
	f := u.file
	step := fmt.Sprintf("create a join token for %q", f.Request.GetUser())
	if f.Path == "-" {
		return step, nil
	}

	if err := f.Check(); err != nil && !u.hasEarlierToken() {
		return "", err
	}
	if _, err := os.Stat(filepath.Dir(f.Path)); err != nil {
		return "", err
	}
	return step + " in " + term.Escape(f.Path), checkCreatable(filepath.Dir(f.Path))
}

func (u *userToken) hasEarlierToken() bool {
	if info, err := os.Lstat(u.file.Path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	earlier, err := pki.LoadJoinToken(u.file.Path)
	return err == nil && earlier.User() == u.file.Request.GetUser()
}

func (u *userToken) Create(ctx context.Context, _ *session.Session, cl *clientv3.Client, w io.Writer, result session.Fields) error {
	f := u.file
	token, r, err := f.register(ctx, cl)
	if err != nil {
		return err
	}

	expiry := time.Unix(r.GetToken().GetNotAfter(), 0)
	text, err := token.Encode(expiry)
	if err != nil {
		return err
	}
	fields := session.Fields{"token_id": hex.EncodeToString(r.GetToken().GetId()), "expires_at": printing.Time(expiry)}
	result["join_token"] = fields

	switch {
	case f.Path != "-":
		fields["file"] = f.Path
		if err := durable.WriteFile(f.Path, text, 0o600); err != nil {
			return err
		}
		return f.PrintUsage(w, r)
	case f.asJSON:
		fields["token_pem"] = string(text)
		return nil
	}

	if _, err := f.CLI.App.Writer.Write(text); err != nil {
		return err
	}
	_, err = term.Fprintf(w, "wrote a join token for user %q to standard output, usable once until %s\n",
		f.Request.GetUser(), expiry.UTC().Format(time.RFC3339))
	return err
}

// checkCreatable returns why this process could not create a file in a directory, which may not exist yet.
func checkCreatable(dir string) error {
	existing := dir
	for _, err := os.Lstat(existing); errors.Is(err, fs.ErrNotExist); _, err = os.Lstat(existing) {
		existing = filepath.Dir(existing)
	}

	probe, err := os.CreateTemp(existing, ".conclave-")
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("cannot write to %s: %w", dir, pathErr.Err)
	} else if err != nil {
		return err
	}
	return errors.Join(probe.Close(), os.Remove(probe.Name()))
}

package cert

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// result describes a new certificate in JSON.
func (j *certJob) result(signed signResult) session.Fields {
	result := session.Fields{"profile": j.request.Profile, "name": j.request.CN, "expires_at": printing.Time(signed.notAfter)}
	if cert, err := certificate.FirstCertificate(signed.certPEM); err == nil {
		result["name"] = cert.Subject.CommonName
		result["serial"] = cert.SerialNumber.Text(16)
	}
	return result
}

// memberDir returns the data directory of the member on this host whose CA signed, or "".
func (j *certJob) memberDir() string { return cmp.Or(j.c.String("data-dir"), j.localDir) }

// endpoints returns where a client certificate is accepted, or a placeholder.
func (j *certJob) endpoints() string {
	list := j.signers
	if dataDir := j.memberDir(); dataDir != "" {
		list, _ = host.ClientURLs(dataDir) // only for a hint
	}
	return cmp.Or(strings.Join(list, ","), "https://HOST:2379")
}

// Report prints the names of the files and how to use them.
func (j *certJob) Report(signed signResult) {
	if session.WantsJSON(j.c) {
		_ = session.PrintResult(j.c, "", j.filesResult(signed)) // the output stream records a failure
		return
	}
	j.printFiles(j.c.App.Writer, signed)
}

// absoluteFiles returns the paths of the files in a form that works from any directory.
func (j *certJob) absoluteFiles() certificate.Output {
	dir, err := filepath.Abs(filepath.Dir(j.out.Cert))
	if err != nil {
		return j.out
	}
	return certificate.OutputPaths(dir, strings.TrimSuffix(filepath.Base(j.out.Cert), ".pem"))
}

// filesResult describes a certificate and its files in JSON.
func (j *certJob) filesResult(signed signResult) session.Fields {
	files := j.absoluteFiles()
	result := j.result(signed)
	result["certificate_file"] = files.Cert
	result["ca_file"] = files.CA
	if j.c.String("csr") == "" {
		result["key_file"] = files.Key
	}
	if j.c.Bool(session.IfMissing) {
		result["created"] = !j.kept
	}
	if j.context != nil {
		result["context"] = j.context.Name
	}
	return result
}

func (j *certJob) printFiles(w io.Writer, signed signResult) {
	files := j.absoluteFiles()
	holder := cmp.Or(j.request.CN, "member "+j.c.String("member-id"))
	verb := "wrote"
	if j.kept {
		verb = "kept"
	}

	if csr := j.c.String("csr"); csr != "" {
		fmt.Fprintf(w, "%s %s and %s: %s certificate of %q for the key in %s, valid until %s\n",
			verb, files.Cert, filepath.Base(files.CA), j.request.Profile, holder, csr, signed.notAfter.UTC().Format(time.RFC3339))
		return
	}

	fmt.Fprintf(w, "%s %s, %s and %s: %s certificate of %q, valid until %s\n",
		verb, files.Cert, filepath.Base(files.Key), filepath.Base(files.CA), j.request.Profile, holder, signed.notAfter.UTC().Format(time.RFC3339))
	if j.context != nil {
		fmt.Fprintln(w, j.savedMessage)
		return
	}

	j.printUsage(w, files)
}

// printUsage says how to use the files of a new certificate.
func (j *certJob) printUsage(w io.Writer, files certificate.Output) {
	trusted := cmp.Or(j.trusted, files.CA)
	switch j.request.Profile {
	case certificate.ProfileServer:
		fmt.Fprintf(w, "use it: configure the server with the certificate %s and the key %s; its clients verify it with %s\n", files.Cert, files.Key, files.CA)
		// With the built-in CA, members issue their own certificates, and files.CA may be a company's root.
		if j.c.String("ca-dir") != "" {
			args := []string{"--cert-file", files.Cert, "--key-file", files.Key, "--trusted-ca-file", trusted, "--client-cert-auth"}
			fmt.Fprintln(w, "if the server is a member: conclave", term.ShellJoin(args))
		}
	case certificate.ProfilePeer:
		args := []string{"--peer-cert-file", files.Cert, "--peer-key-file", files.Key, "--peer-trusted-ca-file", trusted, "--peer-client-cert-auth"}
		fmt.Fprintln(w, "use it: conclave", term.ShellJoin(args))
	default:
		fmt.Fprintln(w, "use it:", term.ShellJoin(j.trialCommand(files)))
	}
}

// trialCommand returns a command that succeeds with a client certificate. Without a user, it can read only the metrics.
func (j *certJob) trialCommand(files certificate.Output) []string {
	credentials := []string{"--cacert", files.CA, "--cert", files.Cert, "--key", files.Key}
	if !j.noUser {
		return slices.Concat([]string{"conclave", "--endpoints", j.endpoints()}, credentials, []string{"endpoint", "health"})
	}

	url, _, _ := strings.Cut(j.endpoints(), ",")
	if !strings.Contains(url, "://") {
		url = "https://" + url
	}
	return slices.Concat([]string{"curl"}, credentials, []string{url + "/metrics"})
}

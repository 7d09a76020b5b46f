package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/validity"
)

func certIssueCommand() *cli.Command {
	return &cli.Command{
		Name:      "issue",
		Usage:     "Issue a certificate and generate its key",
		ArgsUsage: "[user or host name]",
		Description: "With a context, or on the host of a running member, no flags are needed. Otherwise, select one of three signers:\n" +
			"  --cluster-secret-file F --data-dir D   the built-in CA in a member's data directory; the member may be stopped\n" +
			"  --ca-dir D                             a standalone CA (conclave cert ca init)\n" +
			"  --endpoints E --cacert --cert --key    a running cluster, over its client port\n" +
			"Writes the certificate, key and CA to NAME.pem, NAME-key.pem (mode 0600) and ca.pem. With --out -, writes all three to\n" +
			"standard output; the resulting file can be used as --cert, --key and --cacert.\n" +
			"For a key that must not leave its host, pass a signing request with --csr FILE. Its names must match those specified here.",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "profile", Usage: "client (a user; the default), server (the client port) or peer (a member)"},
			&cli.StringFlag{Name: "cn", Usage: "common name, instead of the argument; for a client, the user name"},
			&cli.StringFlag{Name: "hosts", Usage: "comma-separated host names and IP addresses of a server or peer (default for a server: its name)"},
			&cli.StringFlag{Name: "csr", Usage: "PKCS#10 signing request for an existing key, or - for standard input (default: generate a key)"},
			&cli.StringFlag{Name: "out", Value: ".", Usage: "output directory, or - for standard output"},
			&cli.BoolFlag{Name: "force", Usage: "overwrite existing files"},
			&cli.DurationFlag{Name: "lifetime", Usage: "validity period, such as 30d (0 means 90 days for clients, otherwise 30 days)"},
			&cli.StringFlag{Name: "member-id", Usage: "member ID for a peer or server certificate, or the name of the member in --data-dir"},
			saveContextFlag(),
			session.IfMissingFlag("force"),
		}, signerFlags()...),
		Action: runCertIssue,
	}
}

// signerFlags select the signer. Without them, a running cluster signs.
func signerFlags() []cli.Flag {
	return append(dataDirFlags(),
		&cli.StringFlag{Name: "ca-dir", Usage: "directory of a standalone CA"},
	)
}

// dataDirFlags name a member's data directory, and a key that decrypts its CA keys.
func dataDirFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "cluster-secret-file", Usage: "cluster secret file, used with --data-dir"},
		&cli.StringFlag{Name: "host-key-file", Usage: "the member's host key file, instead of --cluster-secret-file"},
		&cli.StringFlag{Name: "recovery-key-file", Usage: "the cluster's recovery key file, instead of --cluster-secret-file"},
		&cli.StringFlag{Name: "data-dir", Usage: "a member's data directory, used with --cluster-secret-file"},
	}
}

// certJob is one certificate to issue, as specified on the command line.
type certJob struct {
	c            *cli.Context
	request      certificate.Request // without Now and CSR
	renews       *x509.Certificate   // the certificate that it replaces, for cert renew
	out          certificate.Output
	trusted      string            // what members trust, if it is not the CA beside the certificate
	context      *contexts.Context // for --save-context
	savedMessage string            // the message that reports the saved context
	signers      []string          // the endpoints of the cluster that signed

	existingContext *contexts.Context // the one that --if-missing keeps
	kept            bool              // --if-missing has kept the files

	noUser     bool   // authentication is enabled, and no user has the certificate's name
	advertised bool   // the context has the members' own URLs, and not endpoints that the user chose
	localDir   string // the data directory of the member that signed, if the command found it without flags

	offlineCA *certificate.Authority // the CA that signs with --data-dir
}

// signResult is a signer's response.
type signResult struct {
	certPEM, caPEM []byte
	notAfter       time.Time
	unrecorded     bool // it was signed with a data directory, and will not enter the inventory
}

func runCertIssue(c *cli.Context) error {
	if err := expandIssueArgs(c); err != nil {
		return exit.With(exit.BadArgs, err)
	}
	job, err := newCertJob(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	asJSON := session.JSONFlag(c)
	if err := job.planContext(nil); err != nil {
		return err
	}
	sign, err := job.signer()
	if err != nil {
		return err
	}

	toStdout := c.String("out") == "-"
	if toStdout && c.Bool(session.IfMissing) {
		return exit.Failf(exit.BadArgs, "--if-missing cannot be used with --out -, which leaves no files to keep")
	}
	if job.keeps() {
		return job.keep(job.checkSigner)
	}
	if !toStdout {
		if err := job.out.Check(nil, c.Bool("force")); err != nil {
			return err
		}
	}

	signed, keyPEM, err := job.issue(sign)
	if err != nil {
		return err
	}

	if toStdout && asJSON {
		result := job.result(signed)
		result["certificate_pem"] = string(signed.certPEM)
		result["key_pem"] = string(keyPEM)
		result["ca_pem"] = string(signed.caPEM)
		return session.PrintResult(c, "", result)
	}
	if toStdout {
		_, err := c.App.Writer.Write(slices.Concat(signed.certPEM, keyPEM, signed.caPEM))
		return err
	}

	if err := job.out.Write(signed.certPEM, keyPEM, signed.caPEM, c.Bool("force")); err != nil {
		return err
	}
	if err := job.storeContext(); err != nil {
		return err
	}
	job.Report(signed)
	job.noteKeystoreName()
	return nil
}

// noteKeystoreName corrects a user who has taken --out for the name of a keystore.
func (j *certJob) noteKeystoreName() {
	out := j.c.String("out")
	if !slices.Contains([]string{".p12", ".pfx", ".pkcs12", ".jks"}, strings.ToLower(filepath.Ext(out))) {
		return
	}

	key := cmp.Or(j.out.Key, "KEY")
	keystore := strings.TrimSuffix(j.out.Cert, ".pem") + ".p12"
	convert := term.ShellJoin([]string{"openssl", "pkcs12", "-export", "-in", j.out.Cert, "-inkey", key, "-out", keystore})
	text := term.Escapef("--out writes PEM files into a directory, so %s is not a keystore. To convert them to PKCS#12, run:\n  %s", out, convert)
	session.PrintMessage(j.c.App.ErrWriter, "Note: ", text)
}

// readRequest reads the file of --csr. It returns only the request, so that a private key in the
// same file is not sent anywhere.
func readRequest(c *cli.Context, path string) ([]byte, error) {
	content, err := readCertFile(c, path)
	if err != nil {
		return nil, err
	}
	request, err := pemfile.First(content, "CERTIFICATE REQUEST")
	if err != nil {
		return nil, fmt.Errorf("%s is not a PKCS#10 request: %w", path, err)
	}
	return request, nil
}

// issue generates a key and obtains a certificate for it. With --csr it uses that request instead, and returns no
// key.
func (j *certJob) issue(sign func(certificate.Request) (signResult, error)) (signed signResult, keyPEM []byte, err error) {
	if path := j.c.String("csr"); path != "" {
		if j.request.CSR, err = readRequest(j.c, path); err != nil {
			return signed, nil, exit.With(exit.BadArgs, fmt.Errorf("--csr: %w", err))
		}
		signed, err = sign(j.request)
		if err == nil {
			j.noteOmittedSubject()
		}
		return signed, nil, err
	}

	key, err := certificate.NewKey()
	if err != nil {
		return signed, nil, err
	}
	if j.request.CSR, err = certificate.NewRequest(key); err != nil {
		return signed, nil, err
	}

	if signed, err = sign(j.request); err != nil {
		return signed, nil, err
	}
	keyPEM, err = certificate.EncodeKey(key)
	return signed, keyPEM, err
}

// noteOmittedSubject says so if the subject of --csr has more than the common name.
func (j *certJob) noteOmittedSubject() {
	request, err := certificate.ParseRequest(j.request.CSR)
	if err != nil {
		return // the signer has checked it
	}

	if omitted := omittedSubject(request.Subject); omitted != "" {
		text := fmt.Sprintf("the certificate omits %q from the request's subject. It has only the common name, "+
			"because other servers read the organization as a group.", omitted)
		session.PrintMessage(j.c.App.ErrWriter, "Note: ", text)
	}
}

// omittedSubject formats a parsed subject without its common name. Name.String prints the values of other than
// the usual attributes in hexadecimal.
func omittedSubject(subject pkix.Name) string {
	names := map[string]string{"1.2.840.113549.1.9.1": "emailAddress", "0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID"}

	var parts []string
	for _, attribute := range slices.Backward(subject.Names) {
		name, _, _ := strings.Cut(pkix.RDNSequence{{attribute}}.String(), "=")
		if name != "CN" {
			parts = append(parts, fmt.Sprintf("%s=%v", cmp.Or(names[name], name), attribute.Value))
		}
	}
	return strings.Join(parts, ",")
}

// replacedSerial returns the serial number of the certificate that the job overwrites, or nil.
func (j *certJob) replacedSerial() []byte {
	if j.renews != nil {
		return j.renews.SerialNumber.Bytes()
	}

	text, _ := os.ReadFile(j.out.Cert) // there is usually none
	old, err := certificate.FirstCertificate(text)
	if err != nil {
		return nil
	}
	return old.SerialNumber.Bytes()
}

func newCertJob(c *cli.Context) (*certJob, error) {
	profile, err := certificate.ParseProfile(c.String("profile"))
	if err != nil {
		return nil, err
	}

	job := &certJob{c: c, request: certificate.Request{Profile: profile, CN: c.String("cn"), Lifetime: c.Duration("lifetime")}}
	if job.request.Lifetime != 0 {
		// Requests to a cluster use whole seconds, where 0 selects the default.
		if err := certificate.CheckLifetime(job.request.Lifetime); err != nil {
			return nil, err
		}
	}
	if s := c.String("hosts"); s != "" {
		job.request.Hosts = strings.Split(s, ",")
	}
	if s := c.String("member-id"); s != "" {
		if job.request.Member, err = offlineMemberID(c.String("data-dir"), s); err != nil {
			return nil, err
		}
	}

	name := cmp.Or(job.request.CN, c.String("member-id"))
	if name == "" {
		return nil, fmt.Errorf("a name is required, as in conclave cert issue alice")
	}
	if c.String("out") == "" {
		return nil, fmt.Errorf("--out is empty: specify the output directory")
	}
	job.out = certificate.OutputPaths(c.String("out"), name)
	if c.String("csr") != "" {
		job.out.Key = "" // it may exist, and is not written
	}
	return job, nil
}

// signer selects the signer.
func (j *certJob) signer() (func(certificate.Request) (signResult, error), error) {
	keyFile := keyFlag(j.c)
	dataDir := j.c.String("data-dir")
	caDir := j.c.String("ca-dir")

	switch {
	case caDir != "" && (keyFile != "" || dataDir != ""):
		return nil, exit.Failf(exit.BadArgs, "--ca-dir cannot be used with --cluster-secret-file or --data-dir: specify only one signing CA")
	case caDir != "":
		if j.request.Member != 0 {
			return nil, exit.Failf(exit.BadArgs, "--member-id cannot be used with --ca-dir: certificates from a standalone CA contain no member ID")
		}
		ca, err := caDirOf(j.c, caDir).Open()
		if err == nil {
			err = validity.CheckOwnCA(ca, caDir, time.Now())
		}
		if err == nil && ca.Intermediate() {
			j.trusted, err = filepath.Abs(filepath.Join(caDir, "ca.pem")) // trusting the root would also admit certificates from its other CAs
		}
		return signWith(ca), err
	case keyFile != "" && dataDir != "":
		return j.offline(dataDir)
	case keyFile != "":
		return nil, exit.Failf(exit.BadArgs, "--data-dir is required with --%s: specify a member's data directory, which contains the encrypted CA keys", keyFile)
	case dataDir != "":
		return nil, exit.Failf(exit.BadArgs, "--cluster-secret-file is required with --data-dir: the cluster secret decrypts the CA keys")
	}
	return j.online, nil
}

func signWith(ca *certificate.Authority) func(certificate.Request) (signResult, error) {
	return func(r certificate.Request) (signResult, error) {
		r.Now = time.Now()
		cert, err := ca.Issue(r)
		if err != nil {
			return signResult{}, err
		}
		chain, err := ca.Chain(cert, r.Profile)
		return signResult{certPEM: certificate.EncodeCertificates(chain...), caPEM: certificate.EncodeCertificates(ca.Root()), notAfter: cert.NotAfter}, err
	}
}

// The certificates that a cluster does not issue over its client port.
var (
	errPeerOnline   = exit.Failf(exit.BadArgs, "--profile peer: peer certificates are not issued over the client port; run this on a member's host with --cluster-secret-file and --data-dir")
	errMemberOnline = exit.Failf(exit.BadArgs, "--member-id: not supported over the client port; use --cluster-secret-file with --data-dir")
)

// online requests the certificate from a running cluster.
func (j *certJob) online(r certificate.Request) (signed signResult, err error) {
	if r.Profile == certificate.ProfilePeer {
		return signed, errPeerOnline
	}
	if r.Member != 0 {
		return signed, errMemberOnline
	}

	err = session.WithClient(j.c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		if j.context == nil && j.c.String("csr") == "" {
			if err := checkDefaultOut(s, "private key"); err != nil {
				return err
			}
		}

		signed, err = j.requestFrom(ctx, s, cl, r)
		if err == nil && j.mayLackAccess() {
			j.noUser = warnNoAccess(ctx, j.c, cl, r.CN, j.contextLifetime())
		}
		return err
	})
	return signed, err
}

// requestFrom requests the certificate from the cluster of a session.
func (j *certJob) requestFrom(ctx context.Context, s *session.Session, cl *clientv3.Client, r certificate.Request) (signResult, error) {
	j.signers = s.Endpoints
	j.localDir = s.LocalDataDir

	request := client.IssueRequest(r)
	request.Replaces = j.replacedSerial()
	resp, err := pb.NewPKIClient(cl.ActiveConnection()).Issue(ctx, request, client.WaitForReady)
	if err != nil {
		return signResult{}, client.IssueError(r, err)
	}
	return signResult{certPEM: resp.GetCertificatePem(), caPEM: resp.GetCaPem(), notAfter: time.Unix(resp.GetNotAfter(), 0)}, nil
}

package cert

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// ownCACert returns the CA file of a session if it belongs to the certificate, and not to other credentials.
// Otherwise it returns "".
func (r *certRenewal) ownCACert(s *session.Session) string {
	saved, _ := session.SelectedContext(r.c) // New has read it
	fromOtherContext := r.c.String("cacert") == "" && !sameFile(saved.Cert, r.file)
	if fromOtherContext || !sameFile(s.TLS.Cert, r.file) {
		return ""
	}
	return s.TLS.Cacert
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// listClusterCAs returns the cluster's own CAs, including retired ones, or nil if they are unknown.
func listClusterCAs(ctx context.Context, cluster pb.PKIClient, cert *x509.Certificate) []*pb.RunningCA {
	resp, _ := cluster.Verify(ctx, &pb.VerifyRequest{Certificate: cert.Raw}, client.WaitForReady) // replaceCACert reports nil
	return resp.GetAuthorities()
}

// updateCACert updates a CA file that replace has not written, after cert has replaced old. If it cannot, it warns:
// a shared or read-only CA file must not let the certificate expire.
func (r *certRenewal) updateCACert(old, cert *x509.Certificate, renewed signResult) {
	current, _ := certificate.ParseCertificates(renewed.caPEM) // the signer has encoded them
	trusted, text := readCAFile(r.cacert)
	if len(trusted) == 0 {
		caChanged := !bytes.Equal(old.AuthorityKeyId, cert.AuthorityKeyId)
		if caChanged && r.ca() == "" {
			r.warnMissingCAs(term.Escapef("%s is now from a new CA, but there is no ca.pem beside it to update", r.file), current)
		}
		return
	}

	missing := slices.DeleteFunc(slices.Clone(current), func(ca *x509.Certificate) bool {
		return slices.ContainsFunc(trusted, ca.Equal)
	})
	if len(missing) == 0 && len(trusted) == len(current) {
		return
	}

	switch err := replaceCACert(r.cacert, text, renewed); {
	case err == nil:
		session.PrintMessage(r.c.App.ErrWriter, "Note: ", term.Escapef("updated %s with the cluster's current CAs", r.cacert))
		r.noteSeveralCAs(r.cacert, renewed.caPEM)
	case len(missing) > 0:
		r.warnMissingCAs(term.Escapef("the CA file %s was not updated: %s", r.cacert, err.Error()), missing)
	}
}

// readCAFile returns the certificates and the content of a file, or no certificates if it cannot.
func readCAFile(path string) ([]*x509.Certificate, []byte) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() { // a pipe cannot be read again
		return nil, nil
	}

	text, _ := os.ReadFile(path)
	cas, _ := certificate.ParseCertificates(text)
	return cas, text
}

// replaceCACert replaces a CA file, whose content is text, if that adds and removes only the cluster's own CAs.
func replaceCACert(path string, text []byte, renewed signResult) error {
	switch {
	case linkTarget(path) != "":
		return errors.New("it is a symbolic link")
	case len(renewed.clusterCAs) == 0:
		return errors.New("the cluster did not list its CAs")
	case !containsOnly(text, renewed.clusterCAs):
		return errors.New("it contains something other than this cluster's CAs")
	case !containsOnly(renewed.caPEM, renewed.clusterCAs): // a server may verify its clients with the file
		return errors.New("the cluster also uses an external CA")
	}
	return durable.ReplaceFiles(durable.File{Path: path, Data: renewed.caPEM})
}

// containsOnly reports whether every PEM block of text is one of cas.
func containsOnly(text []byte, cas []*pb.RunningCA) bool {
	isOther := func(block *pem.Block) bool {
		return !slices.ContainsFunc(cas, func(ca *pb.RunningCA) bool { return bytes.Equal(ca.GetCertificate(), block.Bytes) })
	}

	blocks, err := pemfile.Blocks(text)
	return err == nil && len(blocks) > 0 && !slices.ContainsFunc(blocks, isOther)
}

// warnMissingCAs prints the CAs themselves, because no file on this host may have them.
func (r *certRenewal) warnMissingCAs(problem string, cas []*x509.Certificate) {
	session.PrintMessage(r.c.App.ErrWriter, "Warning: ", problem+".\n"+
		"The client may be locked out when an old CA is retired. Add the following to its CA file, and restart it:")
	fmt.Fprint(r.c.App.ErrWriter, string(certificate.EncodeCertificates(cas...)))
}

// replaceFiles is durable.ReplaceFiles with a warning for each symbolic link that it replaces. It does not write
// through links: the owner of the directory could then make root's timer overwrite any file.
func (r *certRenewal) replaceFiles(files []durable.File) error {
	var warnings []string
	for _, f := range files {
		if target := linkTarget(f.Path); target != "" {
			warnings = append(warnings, term.Escapef("the symbolic link %s was replaced with a file, and its target was not updated.\n"+
				"If a program reads %s, configure it to read %s instead.", f.Path, target, f.Path))
		}
	}

	if err := durable.ReplaceFiles(files...); err != nil {
		return err
	}

	for _, text := range warnings {
		session.PrintMessage(r.c.App.ErrWriter, "Warning: ", text)
	}
	return nil
}

// linkTarget returns the file that a symbolic link resolves to, or "" if path is not a link to a file.
func linkTarget(path string) string {
	if _, err := os.Readlink(path); err != nil {
		return ""
	}
	target, _ := filepath.EvalSymlinks(path)
	return target
}

package settings

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/host/config"
)

// An unknownRestriction is an unknown key or variable that seems to restrict access.
type unknownRestriction struct {
	flag    string // the flag that was probably meant, or the section of the file
	value   string
	warning string
}

// checkRestrictions refuses each unknown restriction, unless the other settings enforce it anyway.
func (s *Settings) checkRestrictions() {
	_, given := s.given["backup-encrypt-to"]
	wantsEncryption := given || slices.Contains(s.leftEmpty, "backup-encrypt-to")
	if wantsEncryption && !enforced("backup-encrypt-to", "", s.Config) { // as from a script or template with an unset variable
		s.refuse(errors.New("--backup-encrypt-to is empty: specify a public key, or remove the flag, variable or key to store unencrypted backups"))
	}

	for _, r := range s.unknownRestrictions {
		if enforced(r.flag, r.value, s.Config) {
			s.ignore(r.warning+" (other settings have the same effect)", false)
			continue
		}
		unknown := strings.Replace(r.warning, "ignoring ", "", 1)
		s.refuse(fmt.Errorf("%s (it seems to restrict access, so correct or remove it)", unknown))
	}
}

// enforced reports whether a configuration already does what a flag requests.
func enforced(flag, value string, c daemon.Config) bool {
	on, err := strconv.ParseBool(yamlBool(value))
	switch f, known := Named(flag); {
	case !known:
		return false
	case f.Boolean && err == nil && !on:
		return true
	case flag == "client-cert-auth":
		urls := slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs)
		return !c.ClientCertOptional && requiresCertificates(c.ClientTLS, urls)
	case flag == "peer-client-cert-auth":
		return requiresCertificates(c.PeerTLS, c.ListenPeerURLs)
	case flag == "backup-encrypt-to":
		declined := err == nil && !on
		return declined || c.BackupTo == "" || len(c.BackupEncryptTo) > 0
	case flag == "peer-auto-tls":
		return hasCertificate(c.PeerTLS)
	}
	return sameEffect(flag, value, c)
}

// requiresCertificates reports whether a port verifies its clients. As in etcd, a trusted CA is enough for that.
func requiresCertificates(files daemon.TLSFiles, listen daemon.URLs) bool {
	_, secure := config.FirstSecure(listen)
	usesTLS := files.CertFile != "" && (secure || len(listen) == 0)
	return usesTLS && files.TrustedCAFile != ""
}

// intendedFlag returns the flag that an unknown key of a security section stands for, or else the section.
// Old samples have ca-file, and the names of the peer flags.
func intendedFlag(section, key string) string {
	key = strings.ToLower(strings.ReplaceAll(key, "_", "-"))
	if strings.HasPrefix(section, "peer-") {
		key = strings.TrimPrefix(key, "peer-")
	}
	if key == "ca-file" {
		key = "trusted-ca-file"
	}
	if flag, ok := fileSections[section][key]; ok {
		return flag
	}
	return section
}

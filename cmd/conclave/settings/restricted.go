package settings

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
)

// An unknownRestriction is an unknown key or variable that seems to restrict access.
type unknownRestriction struct {
	flag    string // the flag that was probably meant, or the section of the file
	value   string
	warning string
}

// checkRestrictions refuses each unknown restriction, unless the other settings enforce it anyway.
func (s *Settings) checkRestrictions() {
	s.checkEmptyRestrictions()

	for _, r := range s.unknownRestrictions {
		if enforced(r.flag, r.value, s.Config) {
			s.ignore(r.warning+" (other settings have the same effect)", false)
			continue
		}
		unknown := strings.Replace(r.warning, "ignoring ", "", 1)
		s.refuse(fmt.Errorf("%s (it seems to restrict access, so correct or remove it)", unknown))
	}
}

// checkEmptyRestrictions refuses a protection that is named without a value, as by a script with an unset variable.
func (s *Settings) checkEmptyRestrictions() {
	_, given := s.given["backup-encrypt-to"]
	wantsEncryption := given || slices.Contains(s.leftEmpty, "backup-encrypt-to")
	if wantsEncryption && !enforced("backup-encrypt-to", "", s.Config) {
		s.refuse(errors.New("--backup-encrypt-to is empty: specify a public key, or remove the flag, variable or key to store unencrypted backups"))
	}

	// With these flags empty, etcd admits nobody. Empty variables and keys are different: etcd's samples have them.
	s.checkAllowedNames("client-cert-allowed-hostname", s.Config.ClientTLS)
	s.checkAllowedNames("peer-cert-allowed-cn", s.Config.PeerTLS)
	s.checkAllowedNames("peer-cert-allowed-hostname", s.Config.PeerTLS)
}

// checkAllowedNames refuses a flag for allowed names if its port admits every certificate of the CA anyway.
func (s *Settings) checkAllowedNames(flag string, port daemon.TLSFiles) {
	_, given := s.given[flag]
	admitsAll := port.TrustedCAFile != "" && len(port.AllowedCNs)+len(port.AllowedHostnames) == 0
	if given && admitsAll {
		s.refuse(fmt.Errorf("--%s is empty: list the allowed names, or remove the flag to admit every certificate of the trusted CA", flag))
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

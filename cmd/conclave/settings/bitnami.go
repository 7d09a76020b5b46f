package settings

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// The scripts of Bitnami's etcd image read variables that etcd does not. Ignoring one could leave a member
// open to everybody, or start it without its data, so each of those is honored or refused.

const (
	rootPasswordVariable = "ETCD_ROOT_PASSWORD"
	allowNoAuthVariable  = "ALLOW_NONE_AUTHENTICATION"
)

// bitnamiVolume is where users of that image mount their volume.
var bitnamiVolume = "/bitnami"

// mountTable lists the mounts of this process.
var mountTable = "/proc/self/mounts"

// bitnamiConfigs is the directory in which the image looks for a configuration file.
var bitnamiConfigs = "/opt/bitnami/etcd/conf"

// fileVariables are the variables about security and identity whose value the image also takes from the file in NAME_FILE.
var fileVariables = []string{
	allowNoAuthVariable, "ETCD_AUTO_TLS", "ETCD_CERT_FILE", "ETCD_KEY_FILE", "ETCD_TRUSTED_CA_FILE", "ETCD_CLIENT_CERT_AUTH",
	"ETCD_PEER_AUTO_TLS", "ETCD_LISTEN_CLIENT_URLS", "ETCD_LISTEN_PEER_URLS", "ETCD_INITIAL_CLUSTER", "ETCD_INITIAL_CLUSTER_STATE", "ETCD_DATA_DIR",
}

func (s *Settings) readBitnami(environ []string, hasFile bool) {
	for _, kv := range environ {
		if key, value, _ := strings.Cut(kv, "="); value != "" && bitnamiRemedy(key, value) != "" {
			s.refuse(fmt.Errorf("%s is a variable of Bitnami's etcd image that conclave does not support: %s", key, bitnamiRemedy(key, value)))
		}
	}
	for _, name := range []string{"etcd.yaml", "etcd.conf.yml"} {
		path := filepath.Join(bitnamiConfigs, name)
		if _, err := os.Stat(path); err == nil && !hasFile {
			s.refuse(fmt.Errorf("Bitnami's etcd image would read %s, but conclave does not: set ETCD_CONFIG_FILE=%[1]s, or remove the file", path)) //nolint:staticcheck // a name
		}
	}

	s.Config.RootPassword = getenv(environ, rootPasswordVariable)
	if path := getenv(environ, rootPasswordVariable+"_FILE"); path != "" {
		var err error
		if s.Config.RootPassword, err = textfile.ReadPassword(path); err != nil {
			s.refuse(fmt.Errorf("%s_FILE: %w", rootPasswordVariable, err))
		}
	}

	allowNoAuth := getenv(environ, allowNoAuthVariable)
	if allowNoAuth != "" && !isYes(allowNoAuth) && s.Config.RootPassword == "" {
		s.refuse(fmt.Errorf("%s=%s requires authentication, but %s is empty: set the password, or unset %[1]s", allowNoAuthVariable, allowNoAuth, rootPasswordVariable))
	}
	if usesBitnami := allowNoAuth+s.Config.RootPassword != ""; usesBitnami && s.Config.DataDir == "" && hasBitnamiVolume() {
		s.refuse(errors.New("the data directory would be outside the volume of Bitnami's etcd image: set ETCD_DATA_DIR=/bitnami/etcd/data"))
	}
}

// hasBitnamiVolume reports whether bitnamiVolume is more than the empty directories in conclave's etcd image.
func hasBitnamiVolume() bool {
	files, err := os.ReadDir(filepath.Join(bitnamiVolume, "etcd", "data"))
	if err != nil || len(files) > 0 {
		return isDir(bitnamiVolume)
	}
	mounts, err := os.ReadFile(mountTable)
	if err != nil {
		return true
	}
	return strings.Contains(string(mounts), " "+bitnamiVolume+" ") || strings.Contains(string(mounts), " "+bitnamiVolume+"/")
}

// bitnamiRemedy returns what to do about a variable that is refused, and "" for any other.
func bitnamiRemedy(key, value string) string {
	if name, ok := strings.CutPrefix(key, "ETCD_CFG_"); ok {
		return "rename it to ETCD_" + name + "; see docs/reference/flags.md"
	}
	if name, ok := strings.CutSuffix(key, "_FILE"); ok && slices.Contains(fileVariables, name) {
		return "set " + name + " to the content of that file instead"
	}
	if (key == "ETCD_START_FROM_SNAPSHOT" || key == "ETCD_DISASTER_RECOVERY") && isYes(value) {
		return "restore with conclave snapshot restore or --restore-from if the data directory is empty, and unset the variable"
	}
	return ""
}

func isYes(value string) bool {
	return slices.Contains([]string{"yes", "true", "1"}, strings.ToLower(value))
}

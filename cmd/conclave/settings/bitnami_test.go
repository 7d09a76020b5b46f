package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The test is not parallel, because it sets bitnamiVolume.
func TestSettings_securityIsHonoredOrRefused(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"password": "from a file \r\n", "empty": "\n", "c.yaml": "name: a",
		"section.yaml": "peer_transport_security: {client-cert-auth: true}", "variable.yaml": "ETCD_ROOT_PASSWORD: secret",
		"names.yaml": "client-transport-security: {allowed-cn: [app]}", "case.yaml": "Client-Transport-Security: {Client-Cert-Auth: maybe}",
		"discovery.yaml": "discovery-config: {token: t}", "etcd.yaml": "name: a",
		"typo.yaml": "client_cert_auth: true", "two.yaml": "name: a\n---\nclient-cert-auth: true",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	defer func(volume, configs string) { bitnamiVolume, bitnamiConfigs = volume, configs }(bitnamiVolume, bitnamiConfigs)
	for _, c := range []struct {
		env, password, refusal string
		mounted, configured    bool
	}{
		{env: "ETCD_ROOT_PASSWORD=secret ALLOW_NONE_AUTHENTICATION=no", password: "secret"},
		{env: "ETCD_ROOT_PASSWORD=secret ALLOW_NONE_AUTHENTICATION=yes", password: "secret"},
		{env: "ETCD_ROOT_PASSWORD=secret ETCD_CONFIG_FILE=DIR/c.yaml", password: "secret"},
		{env: "ETCD_ROOT_PASSWORD=secret ETCD_ROOT_PASSWORD_FILE=DIR/password", password: "from a file "},
		{env: "ETCD_ROOT_PASSWORD_FILE=DIR/empty", refusal: "must contain a password"},
		{env: "ETCD_ROOT_PASSWORD_FILE=DIR/missing", refusal: "no such file"},
		{env: "ETCD_ROOT_PASSWORD= ALLOW_NONE_AUTHENTICATION=no", refusal: "requires authentication"},
		{env: "ALLOW_NONE_AUTHENTICATION=YES ETCD_START_FROM_SNAPSHOT=no ETCD_CFG_NAME="},
		{env: "ETCD_START_FROM_SNAPSHOT=yes", refusal: "snapshot restore"},
		{env: "ETCD_CFG_CLIENT_CERT_AUTH=true", refusal: "rename it to ETCD_CLIENT_CERT_AUTH"},
		{env: "ETCD_CLIENT_CERT_AUTH_FILE=/run/secrets/a", refusal: "set ETCD_CLIENT_CERT_AUTH to"},
		{env: "ALLOW_NONE_AUTHENTICATION=yes", mounted: true, refusal: "set ETCD_DATA_DIR"},
		{env: "ALLOW_NONE_AUTHENTICATION=yes ETCD_DATA_DIR=/d", mounted: true},
		{mounted: true},
		{env: "ETCD_CONFIG_FILE=DIR/c.yaml ETCD_CLIENT_CERT_AUTH=true", refusal: "ETCD_CLIENT_CERT_AUTH restricts access"},
		{env: "ETCD_CONFIG_FILE=DIR/c.yaml ETCD_CLIENT_CERT_AUTH=false CONCLAVE_CLUSTER_SECRET_FILE=/etc/conclave/cluster.secret"},
		{env: "ETCD_CONFIG_FILE=DIR/c.yaml CONCLAVE_CLUSTER_SECRET_FILE=/s", refusal: "restricts access"},
		{env: "ETCD_CONFIG_FILE=DIR/typo.yaml", refusal: "did you mean client-cert-auth?"},
		{env: "ETCD_CONFIG_FILE=DIR/section.yaml", refusal: "did you mean peer-transport-security?"},
		{env: "ETCD_CONFIG_FILE=DIR/variable.yaml", refusal: "set the variable"},
		{env: "ETCD_CONFIG_FILE=DIR/c.yaml ETCD_HOST_WHITELIST=*"},
		{env: "ETCD_CONFIG_FILE=DIR/two.yaml", refusal: "client-cert-auth follows a ---"},
		{env: "ETCD_CONFIG_FILE=DIR/names.yaml", refusal: "allowed-cn in client-transport-security"},
		{env: "ETCD_CONFIG_FILE=DIR/case.yaml", refusal: "Client-Cert-Auth: "},
		{env: "ETCD_CONFIG_FILE=DIR/discovery.yaml", refusal: "use the keys discovery-token"},
		{env: "ETCD_TRUSTED_CAFILE=/ca.pem", refusal: "seems to restrict access"},
		{env: "ETCD_INITIAL_CLUSTER_FILE=/list", refusal: "set ETCD_INITIAL_CLUSTER to"},
		{env: "ETCD_NAME=a", configured: true, refusal: "set ETCD_CONFIG_FILE"},
		{env: "ETCD_CONFIG_FILE=DIR/etcd.yaml", configured: true},
		{env: "ETCD_CLIENT_CERT_AUHT=true", refusal: "did you mean ETCD_CLIENT_CERT_AUTH?"},
		{env: "ETCD_ROOT_PASWORD=secret", refusal: "set the variable ETCD_ROOT_PASSWORD"},
		{env: "CONCLAVE_ROOT_PASSWORD=secret", refusal: "set the variable ETCD_ROOT_PASSWORD"},
	} {
		bitnamiVolume = map[bool]string{true: dir}[c.mounted]
		bitnamiConfigs = map[bool]string{true: dir}[c.configured]

		s, err := New(nil, strings.Fields(strings.ReplaceAll(c.env, "DIR/", dir+"/")))
		switch {
		case err != nil && (c.refusal == "" || !strings.Contains(err.Error(), c.refusal)), err == nil && c.refusal != "":
			t.Errorf("%s: got error %v, want %q", c.env, err, c.refusal)
		case err == nil && s.Config.RootPassword != c.password:
			t.Errorf("%s: got password %q", c.env, s.Config.RootPassword)
		case err == nil && strings.Contains(s.Config.Public(), "secret"):
			t.Errorf("%s: the password is in %s", c.env, s.Config.Public())
		}
	}
}

// The variables from "member add" must keep a host from forming a cluster, even if a file hides the others.
func TestSettings_existingBesideAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "c.yaml")
	for text, want := range map[string]string{"name: a\ndiscovery-config: {token: ''}": "existing", "initial-cluster-state: new": "new"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if s, err := New(nil, []string{"ETCD_CONFIG_FILE=" + path, "ETCD_INITIAL_CLUSTER_STATE=existing"}); err != nil || s.Config.InitialClusterState != want {
			t.Errorf("%s: %v, %+v", text, err, s)
		}
	}
}

// The image's own directories do not stop a member that has no volume. The test is not parallel, like the one above.
func TestBitnami_directoriesOfTheImage(t *testing.T) {
	defer func(volume, table string) { bitnamiVolume, mountTable = volume, table }(bitnamiVolume, mountTable)
	for _, c := range []struct {
		directory, mount string
		refused          bool
	}{
		{"etcd/data", "/bitnami-other", false},
		{"etcd/data", "/bitnami", true},
		{"etcd/data", "/bitnami/etcd/data", true},
		{"etcd/data/member", "/", true},
	} {
		root := t.TempDir()
		bitnamiVolume, mountTable = filepath.Join(root, "bitnami"), filepath.Join(root, "mounts")
		if err := os.MkdirAll(filepath.Join(bitnamiVolume, c.directory), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(mountTable, []byte("/dev/vda "+root+c.mount+" ext4 rw 0 0\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		if _, err := New(nil, []string{allowNoAuthVariable + "=yes"}); (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

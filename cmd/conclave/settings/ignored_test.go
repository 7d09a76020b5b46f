package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSettings_report(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ file, flags, env, mistake, note string }{
		{},
		{flags: "audit-level=all", mistake: "ignoring --audit-level: --audit-log is not set"},
		{flags: "audit-level=all audit-log=-"},
		{flags: "audit-level=writes client-cert-auth=false"}, // defaults
		{flags: "trusted-ca-file=ca.pem", mistake: "ignoring --trusted-ca-file:"},
		{flags: "client-cert-auth=true server-cert-hosts=lb cluster-secret-file=s"},
		{flags: "discovery-password=secret", mistake: "ignoring --discovery-password:"},
		{flags: "backup-to=/b backup-proxy=environment", mistake: "ignoring --backup-proxy:"},
		{flags: "backup-to=/b backup-credentials-file=c", mistake: "ignoring --backup-credentials-file:"},
		{flags: "bcrypt-cost=40", mistake: "ignoring --bcrypt-cost:"},
		{flags: "name=a name=b", note: "ignoring an earlier --name"},
		{flags: "force=true", note: "have no effect in conclave: --force"},
		{flags: "cors=*", note: "--cors *"},
		{env: "ETCD_BACKUP_T0=/b", mistake: "did you mean ETCD_BACKUP_TO?"},
		{env: "ETCD_ENABLE_V2=true", note: "ignoring ETCD_ENABLE_V2: the v2 API is not available"},
		{env: "ETCD_DOWNLOAD_URL=x", note: "unrecognized environment variable ETCD_DOWNLOAD_URL"},
		{file: "backup_to: /b", mistake: "ignoring unknown key backup_to"},
		{file: "client_cert_auth: false", mistake: "ignoring unknown key client_cert_auth"},
		{file: "proxy: 'off'", note: "ignoring unknown key proxy"},
		{file: "audit-level: all", mistake: "ignoring --audit-level:"},
		{file: "name: a", flags: "name=a backup-to=/b", env: "ETCD_DISCOVERY_PASSWORD=secret", mistake: "ignoring --backup-to, ETCD_DISCOVERY_PASSWORD: with --config-file"},
		{file: "discovery-srv: a", env: "CONCLAVE_DISCOVERY_SRV=x CONCLAVE_ENDPOINTS=y", note: "ignoring CONCLAVE_DISCOVERY_SRV:"},
	} {
		var flags []Given
		for flag := range strings.FieldsSeq(c.flags) {
			name, value, _ := strings.Cut(flag, "=")
			flags = append(flags, Given{Name: name, Value: value})
		}

		if c.file != "" {
			path := filepath.Join(t.TempDir(), "conclave.yaml")
			if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
				t.Fatal(err)
			}
			flags = append(flags, Given{Name: "config-file", Value: path})
		}

		s, err := New(flags, strings.Fields(c.env))
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}

		m, n := s.Report()
		mistakes := strings.Join(m, "\n")
		notes := strings.Join(n, "\n")
		if len(m) != min(len(c.mistake), 1) || !strings.Contains(mistakes, c.mistake) || !strings.Contains(notes, c.note) || strings.Contains(mistakes+notes, "secret") {
			t.Errorf("%+v: mistakes %q, notes %q", c, m, n)
		}
	}
}

func TestDependents_areFlags(t *testing.T) {
	t.Parallel()
	for _, d := range dependentFlags {
		for _, name := range d.flags {
			if !Known(name) {
				t.Errorf("there is no flag --%s", name)
			}
		}
	}
}

// An empty member must not form a cluster because the setting that names its origin is ignored. A member with data starts.
func TestSettings_ignoredOrigin(t *testing.T) {
	used := t.TempDir()
	if err := os.MkdirAll(filepath.Join(used, "member", "snap"), 0o700); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ file, variable, refusal, refusalWithData string }{
		{variable: "CONCLAVE_RESTORE_FROM=/backups", refusal: "move CONCLAVE_RESTORE_FROM into"},
		{variable: "ETCD_DISCOVERY_SRV=example.com", refusal: "move ETCD_DISCOVERY_SRV into"},
		{file: "restore-from: /backups", variable: "CONCLAVE_RESTORE_TO=10:42", refusal: "move CONCLAVE_RESTORE_TO into"},
		{variable: "CONCLAVE_RESTORE_DRY_RUN=true", refusal: "dry run", refusalWithData: "dry run"},
		{file: "---\nrestore-from: /backups", refusal: "follows a ---"},
		{file: "---\ndata-dir: " + used, refusal: "follows a ---"},
		{file: "--restore-from: /backups", refusal: "unknown key --restore-from"},
		{variable: "CONCLAVE_DISCOVERY_DNS=example.com", refusal: "move CONCLAVE_DISCOVERY_DNS into"},
		{file: "discovery_exec: list-hosts", refusal: "did you mean discovery-exec?"},
		{file: "discovery-config: {token: t}", refusal: "use the keys discovery-token"},
		{file: "cluster_size: 3", refusal: "did you mean cluster-size?"},
		{file: "data_dir: " + used, refusal: "did you mean data-dir?"},
		{file: "restore_from: /backups", refusal: "did you mean restore-from?"},
		{file: "initial_cluster_state: existing", refusal: "did you mean initial-cluster-state?"},
		{file: "discovery-srv: example.com", variable: "ETCD_DISCOVERY_SRV=example.org"},
		{variable: "ETCD_INITIAL_CLUSTER_STATE=new"},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "c.yaml")
		if err := os.WriteFile(path, []byte("data-dir: "+dir+"\n"+c.file), 0o600); err != nil {
			t.Fatal(err)
		}

		for _, want := range []string{c.refusal, c.refusalWithData} {
			_, err := New(nil, []string{"ETCD_CONFIG_FILE=" + path, c.variable})
			if (err != nil) != (want != "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("%q with %s: got %v, want %q", c.file, c.variable, err, want)
			}
			// The second iteration runs with data in the directory.
			if err := os.MkdirAll(filepath.Join(dir, "member", "snap"), 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestSettings_ignoredBackupEncryption(t *testing.T) {
	t.Parallel()
	for text, refused := range map[string]bool{
		"backup-to: /b\nbackup-encrypt: age1x":                           true,
		"backup-to: /b\nbackup-encrpyt-to: [age1x]":                      true,
		"backup-to: /b\nbackup-encrypt: false":                           false,
		"backup-to: /b\nbackup-encrypt: age1x\nbackup-encrypt-to: age1x": false,
		"backup-encrypt: age1x":                                          false,
	} {
		if _, err := fromFile(t, text); (err != nil) != refused {
			t.Errorf("%q: got %v, want refused = %t", text, err, refused)
		}
	}
}

func TestSettings_emptyBackupKey(t *testing.T) {
	t.Parallel()
	for text, refused := range map[string]bool{
		"backup-to: /b\nbackup-encrypt-to:":    true,
		"backup-to: /b\nbackup-encrypt-to: ''": true,
		"backup-to: /b\nbackup-encrypt-to: []": true,
		"backup-to: /b":                        false,
		"backup-to: ''\nbackup-encrypt-to: ''": false,
	} {
		if _, err := fromFile(t, text); (err != nil) != refused {
			t.Errorf("%q: got %v, want refused = %t", text, err, refused)
		}
	}

	for variables, refused := range map[string]bool{
		"ETCD_BACKUP_TO=/b ETCD_BACKUP_ENCRYPT_TO=":                                  true,
		"ETCD_BACKUP_TO=/b CONCLAVE_BACKUP_ENCRYPT_TO=":                              true,
		"ETCD_BACKUP_TO=/b CONCLAVE_BACKUP_ENCRYPT_TO= ETCD_BACKUP_ENCRYPT_TO=age1x": false,
		"ETCD_BACKUP_TO= ETCD_BACKUP_ENCRYPT_TO=":                                    false,
	} {
		if _, err := New(nil, strings.Fields(variables)); (err != nil) != refused {
			t.Errorf("%s: got %v, want refused = %t", variables, err, refused)
		}
	}
}

func TestSettings_emptyAllowedNames(t *testing.T) {
	t.Parallel()
	clientCA := Given{Name: "trusted-ca-file", Value: "ca.pem"}
	peerCA := Given{Name: "peer-trusted-ca-file", Value: "ca.pem"}
	for name, c := range map[string]struct {
		flags   []Given
		environ []string
		refused bool
	}{
		"client hosts":       {flags: []Given{clientCA, {Name: "client-cert-allowed-hostname"}}, refused: true},
		"peer hosts":         {flags: []Given{peerCA, {Name: "peer-cert-allowed-hostname"}}, refused: true},
		"only a separator":   {flags: []Given{peerCA, {Name: "peer-cert-allowed-cn", Value: ","}}, refused: true},
		"the other list":     {flags: []Given{peerCA, {Name: "peer-cert-allowed-cn"}, {Name: "peer-cert-allowed-hostname", Value: "m1"}}},
		"a port without CAs": {flags: []Given{clientCA, {Name: "peer-cert-allowed-cn"}}},
		"an empty variable":  {flags: []Given{peerCA}, environ: []string{"ETCD_PEER_CERT_ALLOWED_CN="}},
	} {
		if _, err := New(c.flags, c.environ); (err != nil) != c.refused {
			t.Errorf("%s: got %v, want refused = %t", name, err, c.refused)
		}
	}
}

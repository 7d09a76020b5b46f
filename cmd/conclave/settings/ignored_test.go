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
		{file: "name: a", env: "CONCLAVE_DISCOVERY_SRV=x CONCLAVE_ENDPOINTS=y", note: "ignoring CONCLAVE_DISCOVERY_SRV:"},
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
		mistakes, notes := strings.Join(m, "\n"), strings.Join(n, "\n")
		if len(m) != min(len(c.mistake), 1) || !strings.Contains(mistakes, c.mistake) || !strings.Contains(notes, c.note) || strings.Contains(mistakes+notes, "secret") {
			t.Errorf("%+v: mistakes %q, notes %q", c, m, n)
		}
	}
}

func TestDependents_areFlags(t *testing.T) {
	t.Parallel()
	for _, d := range dependents {
		for _, name := range d.flags {
			if !Known(name) {
				t.Errorf("there is no flag --%s", name)
			}
		}
	}
}

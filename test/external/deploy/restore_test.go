package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A release with encrypted, continuous backups in S3 is restored with the commands in
// docs/kubernetes.md. The restored release keeps its CAs, and takes backups again.
func TestKubernetesRoot_restore(t *testing.T) {
	c := startControl(t)
	endpoint := c.serveBucket()
	public := regexp.MustCompile(`age1\w+`).FindString(must(t, c.binary, "snapshot", "keygen", "--out", filepath.Join(c.home, "backup.key")))
	c.write("credentials", "[default]\naws_access_key_id = "+accessKey+"\naws_secret_access_key = secret\n")
	for name, file := range map[string]string{"conclave-backup-keys": "credentials", "store-ca": "store.crt", "restore-key": "backup.key"} {
		c.use("kubectl", "create", "secret", "generic", name, "--from-file="+file)
	}
	c.write("backups.yaml", fmt.Sprintf(`
backup: {to: "s3://backups/conclave?endpoint=%s", credentialsSecret: conclave-backup-keys, continuous: true}
extraArgs: [--backup-encrypt-to=%s]
extraEnv: [{name: AWS_CA_BUNDLE, value: /etc/store/store.crt}]
extraVolumes: [{name: store, secret: {secretName: store-ca}}]
extraVolumeMounts: [{name: store, mountPath: /etc/store}]
`, endpoint, public))
	chart := c.install(chartDir, "--values=backups.yaml")
	c.use("helm", "upgrade", "conclave", chart, "--reuse-values", "--wait", "--timeout=5m",
		"--set=clientSecret=conclave-client,restore.keySecret=restore-key,restore.from=s3://backups/conclave?endpoint="+endpoint)
	c.use("kubectl", "rollout", "status", "statefulset/conclave")
	c.awaitMembers(3)

	commands := restoreCommands(t, strings.NewReplacer("https://minio.example.com:9000", endpoint, "deploy/kubernetes/chart", chart))
	// backedUp writes a key, and waits until the dry run would restore it.
	backedUp := func(key string) {
		t.Helper()
		revision := regexp.MustCompile(`"revision":(\d+)`).FindStringSubmatch(c.client("conclave-0", "put -w json "+key+" v"))[1]
		c.until("a dry run with the key "+key, func() error {
			p := c.dns.pods["conclave-0"]
			_, line, _ := strings.Cut(commands[0], " -- conclave ")
			cmd := c.exec(t.Context(), p.space, p.root, p.as, append(strings.Fields(line), "--restore-key-file=/etc/conclave-restore/backup.key")...)
			cmd.Env = append(cmd.Env, "AWS_CA_BUNDLE=/etc/store/store.crt") // the container's
			if out, err := cmd.CombinedOutput(); err != nil || !regexp.MustCompile(`Target: .*\(revision `+revision+`\)`).Match(out) {
				return fmt.Errorf("want revision %s: %v\n%s", revision, err, out) //nolint:errorlint // it may be nil
			}
			return nil
		})
	}
	backedUp("last")
	for _, line := range commands[1:] {
		line, file, redirected := strings.Cut(line, " >")
		words := strings.Fields(line)
		out, err := c.try(words[0], words[1:]...)
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		if redirected {
			c.write(file, out)
		}
	}
	c.use("kubectl", "rollout", "status", "statefulset/conclave", "--timeout=3m")
	for name := range c.awaitMembers(3) { // with the client certificate of the lost cluster
		if out := c.client(name, "get last"); out != "last\nv\n" {
			t.Errorf("%s has %q", name, out)
		}
	}
	backedUp("new")
	if out := c.client("conclave-0", "get new -w json"); !regexp.MustCompile(`"revision":1\d{9}`).MatchString(out) {
		t.Errorf("the revision is not that of a restored cluster: %s", out)
	}
	c.use("kubectl", "delete", "secret", "restore-key")
	c.loseVolume("conclave-0") // it rejoins without the key
}

// restoreCommands returns the commands in the section Restore of docs/kubernetes.md, without quotes.
// The first is the dry run.
func restoreCommands(t *testing.T, examples *strings.Replacer) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "kubernetes.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(examples.Replace(string(text)), "\n## Restore\n")
	section, _, _ = strings.Cut(section, "\n## ")
	section = strings.NewReplacer("\\\n", "", "'", "").Replace(section)
	return regexp.MustCompile(`(?m)^(kubectl|helm) .*`).FindAllString(section, -1)
}

package kubelet

import (
	"fmt"
	"strings"
)

// runBackup runs the release's only CronJob now.
func (r *release) runBackup() {
	r.t.Helper()
	r.Run(`kubectl create job backup --from="$(kubectl get cronjobs -o name)"
		kubectl wait --for=condition=Complete --timeout=5m job/backup
		kubectl logs --tail=-1 -l job-name=backup | grep 'Snapshot saved at /backup/daily.db'
		kubectl delete job backup --cascade=foreground`)
}

// expectRestored checks that a key is there, and that the revision was bumped.
func (r *release) expectRestored(key string) {
	r.t.Helper()
	r.expect(r.client("get -w json "+key+" | jq -c '[.count, .header.revision > 1e9]'"), "[1,true]")
}

// The newest snapshot of a schedule is restored. The administrator's certificate stays valid.
func restoreFromVolume(r *release) {
	r.install(smallResourceFlags)
	r.upgrade(r.createClientSecret() + "--set-string 'backup.schedules.daily=15 3 29 2 *'")
	r.runBackup()
	r.Run(r.client("put saved v"))
	r.runBackup()
	r.Run(r.client("put unsaved v"))

	r.Run(r.docBlock("restore.claim="))
	r.awaitMembers(3)
	r.expectRestored("saved")
	r.expect(r.client("get unsaved"), "")
	r.runBackup()
	correctRestore(r)
}

// Three pods exit because restore.cas is missing. An upgrade corrects that, although it replaces only one of them.
func correctRestore(r *release) {
	r.uninstall("conclave")
	r.Run("kubectl delete pvc data-conclave-{0..2}")
	r.Run("helm install conclave " + chart + " -f values.yaml --set restore.claim=conclave-backup,restore.from=/backup")
	// After the second restart, the back-off is long enough for the upgrade.
	r.Until(timeout, `kubectl get pod conclave-{0..2} -o json |
		jq -e 'all(.items[].status.containerStatuses[0]; .restartCount >= 2 and .state.running == null)'`)
	r.upgrade("--set restore.cas=keep")
	r.awaitMembers(3)
	r.expectRestored("saved")
}

// Encrypted, continuous backups in S3 are restored. The restored release keeps its CAs, and takes backups again.
func restoreFromS3(r *release) {
	endpoint := r.serveBucket()
	documented := func(text string) string {
		return strings.TrimSpace(strings.ReplaceAll(r.docBlock(text), "https://minio.example.com:9000", endpoint))
	}

	recipient := r.Run(`conclave snapshot keygen --out backup.key 2>&1 | grep -o 'age1\w*' | uniq`)
	r.Run("kubectl create secret generic restore-key --from-file=backup.key")
	r.WriteFile("credentials", "[default]\naws_access_key_id = "+accessKey+"\naws_secret_access_key = secret\n")
	r.WriteFile("backups.yaml", fmt.Sprintf(`
backup: {continuous: true}
restore: {keySecret: restore-key, from: "s3://backups/conclave?endpoint=%s"}
extraArgs: [--backup-encrypt-to=%s]
extraEnv: [{name: AWS_CA_BUNDLE, value: /etc/store/store.crt}]
extraVolumes: [{name: store, secret: {secretName: store-ca}}]
extraVolumeMounts: [{name: store, mountPath: /etc/store}]
`, endpoint, strings.TrimSpace(recipient)))
	r.install(smallResourceFlags)
	r.Run(documented("--from-file=credentials") + " -f backups.yaml" + r.createClientSecret() + waitFlags)

	// backUp writes a key, and waits until the dry run would restore it.
	backUp := func(key string) {
		r.t.Helper()
		revision := r.Run(r.client("put -w json " + key + " v | jq -j .header.revision"))
		r.Until(timeout, documented("--restore-dry-run")+` --restore-key-file /etc/conclave-restore/backup.key 2>&1 | tee plan
			grep 'Target: .*(revision `+revision+`)' plan`)
	}

	backUp("last")
	r.Run(documented("restore.from=s3:"))
	r.awaitMembers(3)
	r.expectRestored("last")
	backUp("new")

	r.Run("kubectl delete secret restore-key")
	r.loseVolume("conclave-0") // it rejoins without the key
}

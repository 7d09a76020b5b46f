package engines

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

// restartCounts prints 0 unless a restart policy has hidden the exit of a container.
const restartCounts = "docker inspect --format '{{.RestartCount}}' $(docker compose ps --all --quiet) | sort -u"

// startProject loads the image as docs/install.md says, and runs the commands in the header of a Compose file.
// It returns the host, and a script that prints the value that those commands have written.
func startProject(t *testing.T, file string) (h *hosts.Host, read string) {
	t.Helper()
	h = startDocker(t)
	h.Run("cd /dist\n" + docBlock(t, "docs/install.md", "docker load"))
	h.Run(`tar -xzf /dist/conclave_*_linux_*.tar.gz -C /usr/local/bin --strip-components=1 --wildcards '*/conclave'`)
	h.Run("cp /src/" + file + " .")
	header := findMatches(t, file, `(?m)^#   (.*)$`)
	expect(t, h, strings.Join(header, "\n"), "OK")
	return h, strings.Replace(header[len(header)-1], "put greeting hello", "get greeting --print-value-only", 1)
}

func TestCompose_fixedMembers(t *testing.T) {
	h, read := startProject(t, "deploy/containers/compose.yaml")
	h.Until(timeout, docBlock(t, "docs/install.md", "docker compose up")) // doctor has a short time limit
	expect(t, h, "docker compose exec m2 conclave member list | grep -c ', started, '", "3")
	expect(t, h, restartCounts, "0")

	const doctor = "conclave doctor --command-timeout 30s --cacert client.pem --cert client.pem --key client.pem " +
		"--endpoints https://localhost:2379"
	h.Until(timeout, doctor+",https://localhost:22379,https://localhost:32379") // it fails during an election
	if out, _ := h.Try(doctor); !strings.Contains(out, "m2 is running") || strings.Contains(out, "start that member") {
		t.Errorf("with one endpoint, doctor printed:\n%s", out)
	}

	h.Run("docker compose down; docker compose up --wait")
	expect(t, h, read, "hello")
	h.Run(docBlock(t, "docs/membership.md", "docker compose stop", "m3 reset", "m3 reset --yes"))
	h.Run("ls -d /var/lib/docker/volumes/conclave_m3/_data/before-reset-*")

	for _, command := range []string{"cert issue root", "join-token create --user root"} {
		if _, err := h.Try("docker compose exec m1 conclave " + command); !strings.Contains(fmt.Sprint(err), "pass --out -") {
			t.Errorf("%s must not write to the data volume: %v", command, err)
		}
	}
	expectHealthyWithoutRoot(t, h, "m1")
}

// expectHealthyWithoutRoot revokes root's certificates, and waits for the health checks after a restart.
func expectHealthyWithoutRoot(t *testing.T, h *hosts.Host, service string) {
	t.Helper()
	h.Run("docker compose exec " + service + " conclave cert revoke --user root 2>&1 | grep 'cert issue root still works'")
	h.Run("docker compose stop; docker compose up --wait")
}

// The table in docs/autoscaling.md restarts, scales and deletes a cluster.
func TestCompose_autopilot(t *testing.T) {
	h, read := startProject(t, "deploy/containers/autopilot/compose.yaml")
	row := func(title string) (commands []string) {
		cell := findMatches(t, "docs/autoscaling.md", `(?m)^\| `+title+` \|(.*)`)[0]
		for span := range strings.SplitSeq(cell, "`") {
			if strings.HasPrefix(span, "docker ") {
				commands = append(commands, span)
			}
		}
		return commands
	}
	awaitVoters := func(n int) {
		t.Helper()
		count := fmt.Sprintf("docker compose exec conclave conclave member list | grep -c ', false$' | grep -x %d", n)
		h.Until(timeout, count+"\n"+row("Check the cluster")[0]+"\n"+read+" | grep -x hello")
		expect(t, h, restartCounts, "0")
	}
	scale := func(replicas int) {
		h.Run(fmt.Sprintf("sed -i 's/replicas: [0-9]/replicas: %d/' compose.yaml\n%s", replicas, row("Grow")[0]))
	}
	resize := func(size string) { h.Until(timeout, strings.Replace(row("Grow")[1], "SIZE", size, 1)) }

	h.Until(timeout, "docker compose exec conclave conclave doctor")
	expect(t, h, "docker compose ps --quiet conclave | wc -l", "3")
	// Another container reaches the cluster by the service's name.
	expect(t, h, "docker run --rm --network conclave-autopilot_default --user 0 --volume /root/client.pem:/pem "+ownImage+
		" --endpoints https://conclave:2379 --cacert /pem --cert /pem --key /pem get greeting --print-value-only", "hello")

	for _, title := range []string{"Stop and start it", "Change the image or a flag"} {
		h.Run(strings.Join(row(title), "\n"))
		awaitVoters(3)
	}

	scale(5)
	resize("5")
	awaitVoters(5)

	resize("3")
	awaitVoters(3)
	for _, replicas := range []int{4, 3} {
		scale(replicas)
		awaitVoters(3)
	}

	h.Run("docker compose down; docker compose up --wait")
	awaitVoters(3)
	expectHealthyWithoutRoot(t, h, "conclave")

	h.Run(row("Delete it, with the backups and the secret")[0])
	expect(t, h, "docker volume ls --quiet --filter name=conclave", "")
}

//go:build linux

package lifecycle_test

import (
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/test/testproc"
)

// memberCommand matches a membership command in a message, with its verb and its argument.
var memberCommand = regexp.MustCompile(`conclave member (add|readmit|remove)\b(?: (m\d|[0-9a-f]{12,16})\b)?`)

// flagsAdvice matches the advice to use the flags that a membership command prints.
var flagsAdvice = regexp.MustCompile(`flags that [a-z ]+ prints`)

const resetCommand = "conclave reset"

// unlistedAlternative is how advice to readmit a host covers one that is no longer a member.
const unlistedAlternative = "if it does not list this host"

// adviceTimeout is how long the operator watches a host that keeps running. A member logs what it
// waits for after five seconds.
const adviceTimeout = 7 * time.Second

// followStartAdvice starts a host that cannot rejoin as it is, and does what it prints. If it
// prints no command, the operator follows the documentation.
func (w *world) followStartAdvice(h *host) {
	w.start(h)
	advice := ""
	for end := time.Now().Add(adviceTimeout); advice == "" && time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		w.checkOutsiders()
		// Check for the exit first, so that the output of a host that has exited is complete.
		exited := h.hasExited()
		if advice = adviceIn(h.process.Output()); exited {
			break
		}
	}

	switch {
	case advice != "":
		w.followAdvice(h, advice)
	case h.member:
		w.readmit(h)
	default:
		w.add(h)
	}
}

// adviceIn returns the last message that contains a command to add or readmit a member.
func adviceIn(output string) (advice string) {
	if _, message, found := strings.Cut("\n"+output, "\nError: "); found {
		output = strings.ReplaceAll(message, "\n", " ")
	}
	for line := range strings.Lines(output) {
		if strings.Contains(line, "conclave member add") || strings.Contains(line, "conclave member readmit") {
			advice = line
		}
	}
	return advice
}

// followDirectoryAdvice does what a member prints when it exits because it cannot use its data directory.
func (w *world) followDirectoryAdvice(h *host) {
	out := h.process.Output()
	h.started = false
	h.data = stale
	switch advice := adviceIn(out); {
	case advice != "":
		w.followAdvice(h, advice)
	case w.autopilot && strings.Contains(out, resetCommand):
		w.reset(h)
		w.join(h, false)
	case !strings.Contains(out, "another directory") && !strings.Contains(out, "empty data directory"):
		fail(available, "%s exits without a remedy: %s", h.name, testproc.Tail(out, 2))
	case w.autopilot:
		w.rejoinWiped(h)
	default:
		w.wipe(h)
		w.followStartAdvice(h)
	}
}

// moveAdvice matches the remedy of a host whose record is of another cluster.
var moveAdvice = regexp.MustCompile(`to move this host to that cluster instead, [^;]*conclave reset --forget-cluster`)

// followMoveAdvice waits until h has joined a cluster that it may not recognize as a successor of
// its own. It forgets the record only if h says so.
func (w *world) followMoveAdvice(h *host) {
	w.eventually(available, func() error {
		w.checkRunning()
		if moveAdvice.MatchString(h.process.Output()) {
			w.reset(h, "--forget-cluster")
			h.data = intact
			w.start(h)
			return nil
		}
		return w.writers.client.Load().read(h)
	})
}

func (w *world) followRecoverAdvice(h *host) { w.followAdvice(h, w.recoverAdvice) }

// followAdvice does what a message says, and no more: it runs the commands up to the first one that lets
// h join, empties the data directory and changes the flags only if told to, and starts h. The
// operator fills in placeholders, and knows that a host needs the current secret or a join token.
func (w *world) followAdvice(h *host, advice string) {
	w.record("# advice: %s", strings.Join(strings.Fields(advice), " "))
	w.halt(syscall.SIGTERM, h)
	switch {
	case strings.Contains(advice, resetCommand) && !w.evicted[h.machine]:
		w.reset(h)
	case strings.Contains(advice, "empty") || w.evicted[h.machine]:
		w.prepareToJoin(h)
	}

	for _, match := range memberCommand.FindAllStringSubmatch(advice, -1) {
		verb, argument := match[1], match[2]
		if verb == "remove" {
			if argument == "" {
				argument = w.memberID(h)
			}
			w.ctl(alreadyRemoved, "member", "remove", argument)
			continue
		}

		if verb == "readmit" && !h.member && strings.Contains(advice, unlistedAlternative) {
			continue
		}

		if argument == "" {
			argument = h.name
		}
		if verb == "add" {
			w.ctl(alreadyAdded, "member", "add", argument, "--peer-urls", h.PeerURL)
		} else {
			w.ctl("", "member", "readmit", argument)
		}
		w.join(h, strings.Contains(advice, "--initial-cluster") || flagsAdvice.MatchString(advice))
		return
	}

	fail(available, "the advice has no command that lets %s join: %s", h.name, advice)
}

package keys

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// namespaceName matches the RFC 1123 labels that Kubernetes accepts.
var namespaceName = lazy.Regexp(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)

const registryHint = "the API server's --etcd-prefix and a slash, usually --prefix /registry/"

// kubeNamespace returns the value of --kube-namespace. An empty one is an error, because it would select all keys.
func kubeNamespace(c *cli.Context) (string, error) {
	name := c.String("kube-namespace")
	switch {
	case !c.IsSet("kube-namespace"):
	case !namespaceName().MatchString(name):
		return "", exit.Failf(exit.BadArgs, "invalid --kube-namespace %q: it is not the name of a namespace", name)
	case !c.Bool("prefix") || !strings.HasSuffix(c.Args().First(), "/"):
		return "", exit.Failf(exit.BadArgs, "--kube-namespace requires %s", registryHint)
	case !c.Bool("only-deleted"):
		return "", exit.Failf(exit.BadArgs, "--kube-namespace requires --only-deleted: revert only brings back deleted objects. To change existing ones, use kubectl")
	}
	return name, nil
}

// explainNamespace adds a remedy to the refusal of a namespace.
func explainNamespace(err error, name string) error {
	switch {
	case errors.Is(err, revert.ErrNoNamespace):
		return fmt.Errorf("%w\nCheck the name, and pass %s", err, registryHint)
	case errors.Is(err, revert.ErrTerminating):
		return fmt.Errorf("%w, so Kubernetes would delete the objects again\nWait until kubectl get namespace %s no longer finds it, and run the command again", err, name)
	case errors.Is(err, revert.ErrTargetTerminating):
		return fmt.Errorf("%w, so Kubernetes would delete it again\nChoose an earlier time or snapshot", err)
	}
	return err
}

// preventRepeat is the advice for revert.MayRepeat.
const preventRepeat = "Before you start it, delete the Job, or set the CronJob's status.lastScheduleTime to the current time with " +
	"kubectl patch --subresource status. Suspending a CronJob only postpones the run until it is resumed"

// concernTexts has the warning for each concern. %s is the number of objects.
var concernTexts = map[revert.Concern]string{
	revert.UnknownOwners: "cannot read %s, probably because of encryption at rest. They are ordered by kind and name instead of by owner, " +
		"and their volumes and addresses are not checked. The API server must still have their encryption key",
	revert.VolumeGone: "the data of %s cannot come back: the PersistentVolume was deleted, or is bound to another claim. " +
		"Restore the data from a backup of the volume",
	revert.DefinitionMissing: "the CustomResourceDefinition of %s is missing, so Kubernetes does not serve them until you install it again",
	revert.LoadBalancerGone:  "the load balancer of %s cannot come back; a new one may have another external address",
	revert.OwnerReturns: "bringing back %s that can own others. The garbage collector remembers deleted owners, and would delete their dependents " +
		"again, even days later. Restart kube-controller-manager before you continue, unless it has started since the deletion",
	revert.HasOperator: "bringing back %s that an operator may manage. Stop the operator before you continue. " +
		"Otherwise it may replace what is not back yet, such as a Secret with a generated password",
	revert.MayRepeat: "%s may run again: a CronJob repeats its last run, and a Job that had not finished starts again. If one must not, " +
		"stop kube-controller-manager now. " + preventRepeat,
	revert.UnknownVersion: "cannot check that the CustomResourceDefinition still has the version of %s, because of encryption at rest. " +
		"If that version was removed, do not continue: the API server could list that kind in no namespace",
	revert.UnknownClaim: "cannot check that %s still have their old volumes, because the claims are encrypted. Compare them with kubectl get pv",
}

// remedies has what remains to be done after a revert with a concern.
var remedies = map[revert.Concern]string{
	revert.OwnerReturns: "Restart kube-controller-manager, unless it has started since these objects were deleted. " +
		"Otherwise its garbage collector may delete what they own.",
	revert.HasOperator:       "Start the operators that you have stopped, once all objects are back.",
	revert.MayRepeat:         "If a CronJob or Job must not run again, keep kube-controller-manager stopped. " + preventRepeat + ".",
	revert.VolumeGone:        "Restore the data of the claims whose volumes are gone from backups of those volumes.",
	revert.DefinitionMissing: "Install the missing CustomResourceDefinitions, with the versions that the reverted objects have.",
	revert.LoadBalancerGone:  "Check the external addresses of the Services with load balancers, and update DNS.",
}

// remindOfRemedies repeats the advice of the preview after the writes.
func (j *planJob) remindOfRemedies(plan *revert.Plan) {
	for _, concern := range slices.Sorted(maps.Keys(plan.Warnings)) {
		if remedy := remedies[concern]; remedy != "" {
			fmt.Fprintln(j.notes, remedy)
		}
	}
}

// nameMissing names the owners, versions and encryption keys for which objects are skipped.
func (j *planJob) nameMissing(plan *revert.Plan) {
	for _, owner := range slices.Sorted(maps.Keys(plan.MissingOwners)) {
		fmt.Fprintf(j.notes, "The owner %q no longer exists.\n", owner)
	}
	for _, version := range slices.Sorted(maps.Keys(plan.RemovedVersions)) {
		fmt.Fprintf(j.notes, "The version %q is no longer stored.\n", version)
	}
	for _, key := range slices.Sorted(maps.Keys(plan.UnusedKeys)) {
		fmt.Fprintf(j.notes, "Make sure that the EncryptionConfiguration of every API server has %[1]s, and then add --kube-encryption-key %[1]s.\n",
			term.ShellQuote(visibleLine(key)))
	}
}

// warnKubernetes prints what the preview has found out about Kubernetes objects.
func (j *planJob) warnKubernetes(plan *revert.Plan) {
	if plan.MayBeTerminating && plan.Writes() > 0 {
		session.Warn(j.CLI, "the namespace is encrypted or unreadable. Check that it is not terminating: kubectl get namespace "+j.Namespace)
	}
	if len(plan.Warnings) > 0 {
		j.result["warnings"] = plan.Warnings
	}

	for _, concern := range slices.Sorted(maps.Keys(plan.Warnings)) {
		w := plan.Warnings[concern]
		session.Warn(j.CLI, fmt.Sprintf(concernTexts[concern], printing.Count(w.Count, "object"))+":")
		for _, key := range w.Keys {
			fmt.Fprintln(j.Stderr, " ", visibleLine(Readable(key)))
		}
		if more := w.Count - int64(len(w.Keys)); more > 0 {
			fmt.Fprintf(j.Stderr, "  ... and %d more\n", more)
		}
	}
}

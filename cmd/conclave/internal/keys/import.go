package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/client/transfer"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// defaultRequestBytes is the default of a member's --max-request-bytes.
const defaultRequestBytes = 3 << 19 // 1.5 MiB

// maxIgnored is how many of the files that Git ignores are named in the warning.
const maxIgnored = 10

const partialDump = "the dump lacks keys of its range; for all of them, run etcdctl get without --limit or filters"

func importCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "Load a directory, or a JSON, YAML or .env file, into a prefix",
		ArgsUsage: "<prefix> <directory or file>",
		Description: "Shows the differences, asks for confirmation, writes the keys that differ, and prints how to undo that. " +
			"It also reads the output of etcdctl get -w json and consul kv export. The file - is standard input. See docs/import-export.md.",
		Flags: append([]cli.Flag{
			formatFlag(),
			&cli.IntFlag{Name: "document", Usage: "which document of a YAML file to read, counted from 1"},
			locksFlag(),
			&cli.BoolFlag{Name: "prune", Usage: "delete the keys with the prefix that the source lacks"},
			leasedKeysFlag(),
			&cli.BoolFlag{Name: "values", Usage: "show the values even with --yes; --values=false always hides them"},
		}, planFlags()...),
		Action: runImport,
	}
}

// importJob is a planJob whose target is a file or a directory. Its key is the prefix.
type importJob struct {
	*planJob
	from            transfer.Location
	set             *transfer.Set
	full            transfer.FullKeys
	doublePrefixKey string // the first new key that has the prefix or its slash twice
}

func runImport(c *cli.Context) error {
	prefix, from, err := prefixAndLocation(c)
	switch {
	case err != nil:
		return err
	case prefix == "" && c.Bool("prune"):
		return exit.Failf(exit.BadArgs, "--prune requires a prefix; with an empty one, it would delete all other keys of the cluster")
	case c.IsSet("document") && (c.Int("document") < 1 || from.Format != "yaml"):
		return exit.Failf(exit.BadArgs, "--document must be positive, and requires a YAML file")
	}

	job, err := newPlanJob(c, prefix, revert.Prefix(prefix))
	if err != nil {
		return err
	}

	set, err := from.Read(c.App.Reader, transferOptions(c, job.Leases))
	if errors.Is(err, transfer.ErrInvalidJSON) && from.Path == transfer.Stream && !c.IsSet("format") {
		err = fmt.Errorf("%w; if the input is not JSON, set --format to yaml or env", err)
	}
	if err != nil {
		return fmt.Errorf("cannot import %q: %w", from.Path, err)
	}
	if set.Partial && c.Bool("prune") {
		return fmt.Errorf("cannot import %q with --prune: %s", from.Path, partialDump)
	}

	j := &importJob{planJob: job, from: from, set: set, full: set.FullKeys(prefix)}
	j.KeepOthers = !c.Bool("prune")
	diffByDefault := !c.IsSet("values") && !c.Bool("yes")
	j.values = j.values || diffByDefault
	j.resume = j.resumeLine
	j.Report = j.check
	return j.run(c, j.preview)
}

func (j *importJob) preview(ctx context.Context) (*revert.Plan, error) {
	plan, err := j.compare(ctx, j.set.Scan(j.key))
	if err != nil {
		return nil, err
	}

	fmt.Fprintf(j.notes, "Importing into %q would create %d, change %d and delete %s.\n", j.key, plan.Created, plan.Changed, printing.Count(plan.Deleted, "key"))
	j.result["kept"] = plan.Kept
	if plan.Kept > 0 {
		fmt.Fprintf(j.notes, "Keeping %s that the source lacks; see --prune.\n", printing.Count(plan.Kept, "key"))
	}

	warnOmitted(j.CLI, j.set)
	if j.set.Partial {
		session.Warn(j.CLI, partialDump)
	}
	if j.doublePrefixKey != "" {
		session.PrintMessage(j.Stderr, "Warning: ", j.fullKeysAdvice(j.doublePrefixKey))
	}
	j.warnKubernetes(plan)
	j.warnIgnored(ctx)
	return plan, nil
}

// check lists a change, unless it is a reason to refuse the import.
func (j *importJob) check(change revert.Change) error {
	key := string(change.Key)
	limit := cmp.Or(j.MaxSendBytes, defaultRequestBytes)
	switch {
	case change.Skipped != "":
	case change.Size() > limit: // the server would refuse only after the keys before it are written
		return fmt.Errorf("key %q needs more than %d bytes; raise --max-request-bytes on the members and for this command", key, limit)
	case change.After == nil:
		if doubled, ok := j.full.Replacement(key); ok {
			return fmt.Errorf("--prune would delete %q: %s", key, j.fullKeysAdvice(doubled))
		}
	case change.Before == nil && j.full.Doubles(key):
		j.doublePrefixKey = cmp.Or(j.doublePrefixKey, key)
	}
	return j.list(change)
}

func (j *importJob) fullKeysAdvice(doubled string) string {
	flags := j.sourceFlags()
	effect := "imports them, and deletes nothing"
	if j.CLI.Bool("dry-run") {
		flags = append(flags, "--dry-run")
		effect = "previews their import"
	}
	return fmt.Sprintf("the prefix is added to each name in the source, so %q becomes %q\n"+
		"If the names are full keys, this command %s:\n  %s",
		doubled[len(j.key):], doubled, effect, j.commandLine("import", flags, j.full.Root, j.from.Path))
}

func (j *importJob) warnIgnored(ctx context.Context) {
	files, err := j.from.Ignored(ctx)
	if err != nil {
		session.Warn(j.CLI, "cannot check whether the source has files that Git ignores, such as .env: "+err.Error())
	}
	if len(files) == 0 {
		return
	}

	var names []string
	for _, file := range files[:min(len(files), maxIgnored)] {
		names = append(names, strconv.Quote(file))
	}
	if len(files) > maxIgnored {
		names = append(names, "...")
	}
	session.Warn(j.CLI, fmt.Sprintf("the import includes %s that Git ignores, which may contain secrets: %s",
		printing.Count(len(files), "file"), strings.Join(names, ", ")))
}

func (j *importJob) resumeLine() string {
	flags := append([]string{"--preview-rev", strconv.FormatInt(j.Preview, 10), "--preview-id", j.id}, j.sourceFlags()...)
	if !j.KeepOthers {
		flags = append(flags, "--prune")
	}
	return j.commandLine("import", flags, j.key, j.from.Path)
}

// sourceFlags returns the flags with which another command reads the same keys.
func (j *importJob) sourceFlags() []string {
	flags := []string{"--format", j.from.Format}
	if j.CLI.IsSet("document") {
		flags = append(flags, "--document", strconv.Itoa(j.CLI.Int("document")))
	}
	if j.CLI.Bool("include-locks") {
		flags = append(flags, "--include-locks")
	}
	return flags
}

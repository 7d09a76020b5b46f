package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

// etcdFormats lists the commands for which etcd's programs print JSON. They print the same, which the
// interop tests check.
const etcdFormats = `get, put, del, txn, watch, lock, elect, move-leader,
lease grant, lease revoke, lease timetolive, lease list, lease keep-alive, member add, member remove, member update, member list,
member promote, endpoint health, endpoint status, endpoint hashkv, alarm list, alarm disarm, downgrade validate, downgrade enable,
downgrade cancel, snapshot status, snapshot hashkv, user add, user delete, user list, user passwd, user grant-role, user revoke-role,
role add, role delete, role get, role list, role grant-permission, role revoke-permission, auth status`

// noResult lists the servers, whose only output is their log, and the commands that print a result only after
// 30 seconds or more.
var noResult = []string{"discovery serve", "dns serve", "gateway start", "grpc-proxy start", "check perf", "make-mirror"}

// Each of conclave's own commands is run with -w json by a script, and each list with -w table.
func TestCommands_printJSON(t *testing.T) {
	var scripts string
	for _, pattern := range []string{"testdata/*.txtar", "testdata/*/*.txtar"} {
		files, _ := filepath.Glob(pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			scripts += string(text)
		}
	}

	exempt := slices.Concat(regexp.MustCompile(`,\s`).Split(etcdFormats, -1), noResult)
	var walk func(prefix string, commands []*cli.Command)
	walk = func(prefix string, commands []*cli.Command) {
		for _, c := range commands {
			path := prefix + c.Name
			walk(path+" ", c.Subcommands)
			if c.Hidden || len(c.Subcommands) > 0 {
				continue
			}

			if c.Name == "list" && !regexp.MustCompile(`(?m)^conclave `+path+` .*-w table`).MatchString(scripts) {
				t.Errorf("no script runs conclave %s -w table", path)
			}
			direct := `^(! )?json ` + path + `( |$)`
			background := `conclave -w json ` + path + ` .*\n(.+\n)*json( \S+\.json)?$`
			if !slices.Contains(exempt, path) && !regexp.MustCompile(`(?m)`+direct+`|`+background).MatchString(scripts) {
				t.Errorf("no script checks the JSON output of %s: add the line \"json %[1]s ...\" to testdata/json.txtar", path)
			}
		}
	}
	walk("", newProgram(cmdline.Conclave, cmdline.Streams{}).Commands)
}

// cmdJSON runs conclave -w json with the arguments, and checks that each line of its output is JSON
// that follows the convention. With no arguments it checks the output of the previous command, and
// with FILE.json that file.
func cmdJSON(ts *testscript.TestScript, neg bool, args []string) {
	source := "stdout"
	if len(args) == 1 && strings.HasSuffix(args[0], ".json") {
		source = args[0]
	} else if len(args) > 0 {
		if err := ts.Exec("conclave", append([]string{"-w", "json"}, args...)...); (err != nil) != neg {
			ts.Fatalf("unexpected result: %v\n%s", err, ts.ReadFile("stderr"))
		}
		if strings.Contains(ts.ReadFile("stderr"), "ignoring --write-out") {
			ts.Fatalf("the command claims to ignore --write-out")
		}
	}

	text := ts.ReadFile(source)
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		var value any
		if err := json.Unmarshal([]byte(line), &value); err != nil || value == nil {
			ts.Fatalf("not a JSON object or array: %q", line)
		}
		if err := checkConvention(value); err != nil {
			ts.Fatalf("%v in %s", err, line)
		}
	}
}

var (
	snakeCase = regexp.MustCompile(`^[a-z0-9]+(_[a-z0-9]+)*$`)
	hexID     = regexp.MustCompile(`^[0-9a-f]+$`)
)

// checkConvention checks a JSON value recursively: names are in snake_case, IDs are hexadecimal strings, and times are
// in RFC 3339. A field that deviates needs a sibling that conforms. Those of Member and NotAfter are member_id and expires_at.
func checkConvention(value any) error {
	list, _ := value.([]any)
	object, _ := value.(map[string]any)
	hasSibling := func(match func(name string) bool) bool {
		for name := range object {
			if snakeCase.MatchString(name) && match(name) {
				return true
			}
		}
		return false
	}

	for name, v := range object {
		if name == "header" { // etcd's
			continue
		}

		list = append(list, v)
		text, _ := v.(string)
		number, _ := v.(float64)
		_, timeErr := time.Parse(time.RFC3339, text)
		// A number too large for a float64 to hold exactly is treated as an ID, and one within an hour of now as a Unix time.
		switch secondsFromNow := number - float64(time.Now().Unix()); {
		case strings.HasSuffix(name, "_at") && timeErr != nil:
			return fmt.Errorf("%s is not an RFC 3339 time", name)
		case strings.HasSuffix(name, "_id") && !hexID.MatchString(text):
			return fmt.Errorf("%s is not a hexadecimal string", name)
		case number > 1<<53:
			if !hasSibling(func(s string) bool { return strings.HasSuffix(s, "_id") }) {
				return fmt.Errorf("%s is an ID that is only a number", name)
			}
		case secondsFromNow > -3600 && secondsFromNow < 3600 && !hasSibling(func(s string) bool { return strings.HasSuffix(s, "_at") }):
			return fmt.Errorf("%s is a time that is only a number", name)
		case !snakeCase.MatchString(name) && name != "Member" && name != "NotAfter" && !hasSibling(func(s string) bool { return strings.EqualFold(strings.ReplaceAll(s, "_", ""), name) }):
			return fmt.Errorf("%s has no snake_case form", name)
		}
	}

	for _, v := range list {
		if err := checkConvention(v); err != nil {
			return err
		}
	}
	return nil
}

//go:build interop

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

// memberFixture is an etcd on which one of the two clients tries its member commands.
type memberFixture struct {
	run      func(endpoint, stdin string, args ...string) outcome
	endpoint string
	addedID  uint64 // the newest member's ID, which depends on the time
}

// runLine runs a command; ID in it is the newest member's.
func (l *memberFixture) runLine(t *testing.T, line string) outcome {
	t.Helper()
	var args []string
	for _, word := range words(line) {
		args = append(args, strings.ReplaceAll(word, "ID", fmt.Sprintf("%x", l.addedID)))
	}

	o := l.run(l.endpoint, "", args...)
	if strings.HasPrefix(line, "member add l") {
		l.findAdded(t)
	}

	if o.code == 0 && strings.Contains(line, "protobuf") {
		o.stdout = l.decodeProtobuf(t, line, o.stdout)
	}
	if strings.HasPrefix(o.stdout, "{") {
		o.stdout = sortMembers(o.stdout) // while it is JSON
	}
	for _, form := range []string{fmt.Sprintf("%x", l.addedID), strconv.FormatUint(l.addedID, 10)} {
		if l.addedID != 0 {
			o.stdout = strings.ReplaceAll(o.stdout, form, "ID")
			o.errors = strings.ReplaceAll(o.errors, form, "ID")
		}
	}

	isJSON := strings.HasPrefix(o.stdout, "{")
	o.stdout = fillPattern.ReplaceAllString(o.stdout, "·") // ids differ in length, so padding must not decide the order
	if !isJSON {
		o.stdout = sortMembers(o.stdout)
	}
	return o
}

// sortMembers sorts the members, which are listed by IDs that differ between the servers.
func sortMembers(text string) string {
	var fields map[string]any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if decoder.Decode(&fields) == nil {
		if list, ok := fields["members"].([]any); ok {
			slices.SortFunc(list, func(a, b any) int { return strings.Compare(nameIn(a), nameIn(b)) })
		}
		var sorted strings.Builder
		encoder := json.NewEncoder(&sorted)
		if encoder.Encode(fields) == nil {
			return sorted.String()
		}
	}

	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if list, ok := strings.CutPrefix(line, "ETCD_INITIAL_CLUSTER="); ok {
			pairs := strings.Split(strings.Trim(list, `"`), ",")
			slices.Sort(pairs)
			lines[i] = "ETCD_INITIAL_CLUSTER=" + strings.Join(pairs, ",")
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func nameIn(member any) string {
	m, _ := member.(map[string]any)
	name, _ := m["name"].(string)
	return name
}

// findAdded sets l.addedID to the ID of the member that has not started, and so has no name.
func (l *memberFixture) findAdded(t *testing.T) {
	t.Helper()
	var list struct {
		Members []struct {
			ID   uint64 `json:"ID"`
			Name string `json:"name"`
		} `json:"members"`
	}
	out := l.run(l.endpoint, "", "member", "list", "-w", "json")
	if err := json.Unmarshal([]byte(out.stdout), &list); err != nil {
		t.Fatalf("%v: %+v", err, out)
	}
	for _, m := range list.Members {
		if m.Name == "" {
			l.addedID = m.ID
		}
	}
}

// decodeProtobuf converts the protobuf output of a command to JSON.
func (l *memberFixture) decodeProtobuf(t *testing.T, line, text string) string {
	t.Helper()
	var msg proto.Message
	switch words(line)[1] {
	case "add":
		msg = &pb.MemberAddResponse{}
	case "remove":
		msg = &pb.MemberRemoveResponse{}
	case "update":
		msg = &pb.MemberUpdateResponse{}
	default:
		msg = &pb.MoveLeaderResponse{}
	}

	if err := proto.Unmarshal([]byte(text), msg); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	out, err := json.Marshal(msg)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// Commands that change the membership print what etcdctl prints, in every
// format, and fail as it does.
func TestMembers_sameBytesAsEtcdctl(t *testing.T) {
	t.Parallel()
	const advertise = "http://127.0.0.1:2"
	etcdctl := func(endpoint, stdin string, args ...string) outcome {
		return call(t, realTool(t, "etcdctl"), endpoint, stdin, args...)
	}
	theirs := &memberFixture{run: etcdctl, endpoint: startEtcd(t, advertise)}
	ours := &memberFixture{run: callInProcess, endpoint: startEtcd(t, advertise)}

	var lines []string
	for i, f := range formats {
		for j, hex := range []string{"", " --hex"} {
			url := fmt.Sprintf("http://127.0.0.1:1%d%d", i, j)
			lines = append(lines,
				"member add l --learner --peer-urls="+url+",http://127.0.0.1:9 -w "+f+hex,
				"member promote ID -w "+f+hex,
				"member update ID --peer-urls="+url+"1 -w "+f+hex,
				"member list -w "+f+hex,
				"move-leader 0 -w "+f+hex,
				"member remove ID -w "+f+hex,
				"member remove ID -w "+f+hex,
			)
		}
	}

	lines = append(lines,
		"member add", "member add a", "member add a b --peer-urls=http://a:1", "member add a http://b:1",
		"member remove", "member remove zz", "member remove 1 2", "member remove 1",
		"member update", "member update zz --peer-urls=http://a:1", "member update 1", "member update 1 --peer-urls=http://a:1",
		"member promote", "member promote zz", "member promote 1",
		"move-leader", "move-leader 1 2", "move-leader 1",
		"member list --consistency s",
	)

	for _, line := range lines {
		if strings.HasPrefix(line, "member add l") { // IDs depend on the current second, and determine the list order
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		}
		want := theirs.runLine(t, line)
		got := ours.runLine(t, line)
		if strings.Contains(line, " -w protobuf") && strings.HasPrefix(line, "member list") {
			continue // compared by the queries' test, and full of ids here
		}
		if got != want {
			t.Errorf("%s\nconclave: %+v\netcdctl:  %+v", line, got, want)
		}
	}

	// conclave's errors add a hint, so the texts are not compared.
	for _, line := range []string{"member add a --peer-urls=b:1", "member add a --peer-urls=http://b", "member add a --peer-urls=http://b:1/x"} {
		var stderr bytes.Buffer
		code := run(append([]string{"--endpoints", ours.endpoint}, strings.Fields(line)...), cmdline.Streams{In: strings.NewReader(""), Out: io.Discard, Err: &stderr})
		lacksHint := !strings.Contains(stderr.String(), "; ") && !strings.Contains(stderr.String(), "use ")
		if want := theirs.runLine(t, line); code != want.code || lacksHint {
			t.Errorf("%s\nconclave: %d, %s\netcdctl:  %+v", line, code, stderr.String(), want)
		}
	}
}

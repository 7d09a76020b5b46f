package cluster_test

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

const rightsUsers = `
version: 1
authentication: on
users:
  - {name: root, certificate: true, roles: [root]}
  - {name: app, password-file: app.txt, roles: [app]}
  - {name: none, certificate: true}
  - {name: audit, certificate: true, roles: [audit]}
  - {name: backup, certificate: true, roles: [backup]}
  - {name: issue, certificate: true, roles: [issue]}
  - {name: operate, certificate: true, roles: [operate]}
  - {name: renew, certificate: true, roles: [renew]}
roles:
  - {name: app, permissions: [{prefix: secret/, access: readwrite}]}
  - {name: audit, rights: [audit]}
  - {name: backup, rights: [backup]}
  - {name: issue, rights: ["issue client * max 5"]}
  - {name: operate, rights: [operate]}
  - {name: renew, rights: [renew]}
`

func TestRights_tableIsComplete(t *testing.T) {
	for name := range methodsByShortName() {
		if !slices.ContainsFunc(rightsTable, func(r rightsRow) bool { return r.method == name }) {
			t.Errorf("rightsTable has no row for %s", name)
		}
	}

	// A ServeMux cannot list its patterns.
	pattern := regexp.MustCompile(`"(/[^" ]*)"`)
	for _, file := range []string{"../../api/http.go", "../../api/console.go"} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range pattern.FindAllStringSubmatch(string(source), -1) {
			if plainRoutes[match[1]] == 0 {
				t.Errorf("plainRoutes has no row for %s of %s", match[1], file)
			}
		}
	}
}

// The holder of each right makes every request, and gets no secret unless it saves a snapshot.
func TestRights_everyMethodAndRoute(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Closed: true, Configure: func(_ int, cfg *daemon.Config) {
			cfg.AuditLog = filepath.Join(dir, "audit.log")
			cfg.AuditLevel = "all"
			cfg.BackupTo = filepath.Join(dir, "backups")
			cfg.EnableConsole = true
			cfg.EnablePprof = true
		}})
		secrets, placeholders := storeSecrets(t, c)
		methods := methodsByShortName()

		for _, user := range everyHolder {
			h := rightHolder{
				t: t, user: user, secrets: secrets,
				grpc: secureClient(t, c, user).ActiveConnection(),
				http: testcluster.HTTPClient(t, c.ClientTLS(user)),
				url:  c.Members[0].ClientURL,
			}
			for _, row := range rightsTable {
				row.request = placeholders.Replace(cmp.Or(row.request, "{}"))
				h.try(row, methods[row.method])
			}
			h.tryPlainRoutes()
			h.checkOwnRights()
		}
	})
}

// storeSecrets creates the users, and lets one of them log in, and write and watch a key. It returns the texts that
// must stay secret, and the values of the placeholders in rightsTable.
func storeSecrets(t *testing.T, c *testcluster.Cluster) (secrets []string, placeholders *strings.Replacer) {
	const value, password = "the-secret-value", "the-secret-password"
	ctx := t.Context()
	root := secureClient(t, c, auth.Root)

	users := &conclavepb.AccessApplyRequest{File: []byte(rightsUsers), Passwords: map[string]string{"app": password}}
	if _, err := conclavepb.NewAccessClient(root.ActiveConnection()).Apply(ctx, users); err != nil {
		t.Fatal(err)
	}
	login, err := root.Authenticate(ctx, "app", password)
	if err != nil {
		t.Fatal(err)
	}

	app := secureClient(t, c, "app")
	lease, err := app.Grant(ctx, 3600)
	if err != nil {
		t.Fatal(err)
	}
	<-app.Watch(ctx, "secret/a", clientv3.WithCreatedNotify())
	put, err := app.Put(ctx, "secret/a", value, clientv3.WithLease(lease.ID))
	if err != nil {
		t.Fatal(err)
	}

	const hashPrefix = "$2a$04" // six bytes, so that it also has a fixed form in base64
	for _, secret := range []string{value, password, login.Token, hashPrefix, "PRIVATE KEY"} {
		secrets = append(secrets, secret, base64.RawStdEncoding.EncodeToString([]byte(secret)))
	}
	secrets = append(secrets, "$2a$")
	return secrets, strings.NewReplacer("SELF", fmt.Sprint(put.Header.MemberId), "LEASE", fmt.Sprintf(`"%d"`, lease.ID))
}

// A rightHolder makes requests as one user.
type rightHolder struct {
	t       *testing.T
	user    string
	secrets []string
	grpc    *grpc.ClientConn
	http    *http.Client
	url     string
}

// try makes a request through gRPC, and through each route of its method.
func (h rightHolder) try(row rightsRow, method protoreflect.MethodDescriptor) {
	response, err := h.call(method, row.request)
	h.judge(row, "gRPC", response, err)

	rule, _ := proto.GetExtension(method.Options(), annotations.E_Http).(*annotations.HttpRule)
	for _, route := range append([]*annotations.HttpRule{rule}, rule.GetAdditionalBindings()...) {
		if route != nil {
			response, err := h.post(route.GetPost(), row.request)
			h.judge(row, route.GetPost(), response, err)
		}
	}
}

func (h rightHolder) judge(row rightsRow, via, response string, err error) {
	request := fmt.Sprintf("%s %s through %s", row.method, row.request, via)
	const denial = "etcdserver: permission denied"
	denied := strings.Contains(fmt.Sprint(err), denial)
	if row.method == "Watch/Watch" { // it is canceled by a response
		denied = strings.Contains(response, denial)
	}

	switch allowed := slices.Contains(row.allowed, h.user); {
	case allowed == denied:
		h.t.Errorf("%s, as %s: denied is %t; error: %v", request, h.user, denied, err)
	case allowed && row.invalid != (err != nil):
		h.t.Errorf("%s, as %s: invalid is %t, but the error is %v", request, h.user, row.invalid, err)
	case !allowed || row.method != "Maintenance/Snapshot":
		h.checkNoSecret(request, fmt.Sprint(response, err))
	}
}

func (h rightHolder) checkNoSecret(request, response string) {
	for _, secret := range h.secrets {
		if strings.Contains(response, secret) {
			h.t.Errorf("%s, as %s: the response contains %q", request, h.user, secret)
		}
	}
}

// call returns the first response of a method, in its wire format.
func (h rightHolder) call(method protoreflect.MethodDescriptor, body string) (string, error) {
	request := dynamicpb.NewMessage(method.Input())
	if err := protojson.Unmarshal([]byte(body), request); err != nil {
		h.t.Fatalf("%s: %v", method.FullName(), err)
	}

	ctx, cancel := context.WithCancel(h.t.Context())
	defer cancel()
	kind := &grpc.StreamDesc{ClientStreams: method.IsStreamingClient(), ServerStreams: method.IsStreamingServer()}
	stream, err := h.grpc.NewStream(ctx, kind, fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name()))
	if err != nil {
		return "", err
	}
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) { // after EOF, RecvMsg has the cause
		return "", err
	}

	response := dynamicpb.NewMessage(method.Output())
	if err := stream.RecvMsg(response); err != nil {
		return "", err
	}
	wire, err := proto.Marshal(response)
	return string(wire), err
}

// post returns the first response of a route of the JSON gateway.
func (h rightHolder) post(route, body string) (string, error) {
	resp, err := h.http.Post(h.url+route, "application/json", strings.NewReader(body))
	if err != nil {
		h.t.Fatal(err)
	}
	defer resp.Body.Close()

	line, _ := bufio.NewReader(resp.Body).ReadString('\n') // only those of a stream end with a newline
	if resp.StatusCode != http.StatusOK || strings.HasPrefix(line, `{"error"`) {
		return "", errors.New(line)
	}
	return line, nil
}

func (h rightHolder) tryPlainRoutes() {
	for route, want := range plainRoutes {
		resp, err := h.http.Get(h.url + route)
		if err != nil {
			h.t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode != want {
			h.t.Errorf("GET %s, as %s: status %d, want %d; error: %v", route, h.user, resp.StatusCode, want, err)
		}
		h.checkNoSecret("GET "+route, string(body))
	}
}

// checkOwnRights checks that a user can find out its own right, as the console does.
func (h rightHolder) checkOwnRights() {
	self, err := conclavepb.NewAccessClient(h.grpc).Check(h.t.Context(), &conclavepb.AccessCheckRequest{})
	right, _, _ := strings.Cut(strings.Join(self.GetRights(), ","), " ")
	if err != nil || self.GetRoot() || cmp.Or(right, noRight) != h.user {
		h.t.Errorf("Access/Check, as %s: %v, %v", h.user, self, err)
	}
}

// methodsByShortName returns the methods of all services that are compiled in, by names such as KV/Put.
func methodsByShortName() map[string]protoreflect.MethodDescriptor {
	methods := map[string]protoreflect.MethodDescriptor{}
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := service.Methods().Get(j)
				methods[fmt.Sprintf("%s/%s", service.Name(), method.Name())] = method
			}
		}
	}
	return methods
}

package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var (
	errNotAllowed = errors.New("not allowed")
	// errLoginRequired means that --user of auth explain is a name with a password, and only that user can query
	// its own permissions.
	errLoginRequired = errors.New("the user must log in")
)

// subject returns the user that auth explain is about: that of --user, or else the caller. A
// name may contain a colon (system:masters), and a password may follow a colon too. So a value
// that could contain a password is not sent anywhere: it is compared with the names that the
// cluster returns.
func subject(ctx context.Context, s *session.Session, cl *clientv3.Client, out io.Writer) (string, error) {
	flagValue := s.CLI.String("user")
	if flagValue == "" {
		return printCaller(ctx, s, cl, out)
	}

	name, _, hasColon := strings.Cut(flagValue, ":")
	if !hasColon {
		return flagValue, nil
	}

	if list, err := cl.UserList(ctx); err == nil {
		switch {
		case slices.Contains(list.Users, flagValue):
			return flagValue, nil
		case slices.Contains(list.Users, name):
			fmt.Fprintf(s.CLI.App.ErrWriter, "no user name matches the entire value of --user: explaining user %s, and treating the text after the colon as a password\n", term.Escape(name))
			return name, nil
		}
		return "", rpctypes.ErrUserNotFound
	}

	// The caller cannot list users, but the value may be its own name.
	if caller, err := conclavepb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &conclavepb.AccessCheckRequest{}, client.WaitForReady); err == nil && caller.GetUser() == flagValue {
		return flagValue, nil
	}
	return name, errLoginRequired
}

// printCaller prints and returns the user who runs the command.
func printCaller(ctx context.Context, s *session.Session, cl *clientv3.Client, out io.Writer) (string, error) {
	caller, err := conclavepb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &conclavepb.AccessCheckRequest{}, client.WaitForReady)
	switch {
	case status.Code(err) == codes.Unimplemented && s.Auth != nil && s.Auth.Username != "":
		fmt.Fprintf(out, "the caller is user %s, identified by a password\n", term.Escape(s.Auth.Username))
		return s.Auth.Username, nil
	case status.Code(err) == codes.Unimplemented:
		return "", exit.Failf(exit.BadArgs, "--user is required, because this server cannot identify the caller")
	case err != nil:
		return "", client.StripStatus(err)
	}

	user := caller.GetUser()
	credential := "a certificate"
	exists := caller.GetExists()
	if caller.GetToken() {
		credential = "a token"
	}
	if login := s.Auth; user == "" && login != nil && login.Username != "" { // this user applies once authentication is enabled
		user = login.Username
		credential = "a password, which is not checked while authentication is disabled"
		exists = true
	}

	switch {
	case user == "":
		fmt.Fprintln(out, "the caller is anonymous: there is no token, and no certificate that names a user")
		return "", errNotAllowed
	case !exists:
		fmt.Fprintf(out, "the caller is %q, identified by %s, but there is no such user\n", user, credential)
		return "", errNotAllowed
	}
	fmt.Fprintf(out, "the caller is user %s, identified by %s\n", term.Escape(user), credential)
	return user, nil
}

// canceledWatches counts the watches on all members that enabling authentication would cancel. It returns "" if
// there are none.
func canceledWatches(s *session.Session, cl *clientv3.Client) string {
	ctx, cancel := s.Timeout()
	defer cancel()
	list, err := cl.MemberList(ctx)
	if err != nil {
		return fmt.Sprintf("open watches were not counted: %v\n", err)
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	var anonymous, denied int64
	var uncounted []string
	for _, m := range list.Members {
		wg.Go(func() {
			counts, err := countCanceled(s, m.ClientURLs)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				uncounted = append(uncounted, term.Escape(m.Name))
				return
			}
			anonymous += counts.GetAnonymous()
			denied += counts.GetDenied()
		})
	}
	wg.Wait()

	text := ""
	if anonymous > 0 {
		text += fmt.Sprintf("open watches of anonymous clients: %d would be canceled\n", anonymous)
	}
	if denied > 0 {
		text += fmt.Sprintf("open watches of certificates without permission: %d would be canceled\n", denied)
	}
	if len(uncounted) > 0 {
		slices.Sort(uncounted)
		text += fmt.Sprintf("open watches on %s were not counted: no response\n", strings.Join(uncounted, ", "))
	}
	return text
}

// countCanceled queries a member at the first of its URLs that responds.
func countCanceled(s *session.Session, urls []string) (resp *conclavepb.AccessWatchesResponse, err error) {
	err = errors.New("the member has no client URL")
	for _, url := range urls {
		err = s.At(s.CLI.Context, url, func(ctx context.Context, cl *clientv3.Client) error {
			resp, err = conclavepb.NewAccessClient(cl.ActiveConnection()).Watches(ctx, &conclavepb.AccessWatchesRequest{})
			return err
		})
		if err == nil {
			return resp, nil
		}
	}
	return nil, err
}

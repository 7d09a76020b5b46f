package edit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/term"
)

var errChanged = errors.New("the key was not written, because it changed while you were editing; conclave history shows the change")

// IsBinary reports whether a value is not text.
func IsBinary(value string) bool { return !utf8.ValidString(value) || strings.Contains(value, "\x00") }

// extension matches the end of a key from which an editor can tell the syntax.
var extension = lazy.Regexp(`\.\w{1,10}$`)

// An Editor is the user's side of an edit.
type Editor struct {
	term.Command // only its streams are used
	// Invalid is called if the edit has broken the syntax of the value. Unless it returns true, to open the
	// editor again, or an error, the value is written.
	Invalid func(problem error) (again bool, err error)
}

// Key opens a value in $VISUAL or $EDITOR, and writes it if the key has not changed
// meanwhile. It returns the new revision, or 0 if the user changed nothing. An error names the file that
// contains the edit, if there is one.
func Key(ctx context.Context, opts *client.Options, key string, editor Editor) (revision int64, err error) {
	old, err := read(ctx, opts, key)
	if err != nil {
		return 0, err
	}
	before := string(old.GetValue())
	if IsBinary(before) {
		return 0, errors.New("the value is binary, and an editor could damage it; save it with conclave get --raw, and write it with conclave put")
	}

	dir, err := os.MkdirTemp("", "conclave-edit-") // also hides the editor's swap and backup files
	if err != nil {
		return 0, err
	}
	file := filepath.Join(dir, "value"+extension().FindString(key))
	if err := os.WriteFile(file, []byte(before), 0o600); err != nil {
		return 0, errors.Join(err, os.RemoveAll(dir))
	}

	err = editor.edit(ctx, file, before)
	saved, readErr := os.ReadFile(file)
	after := withoutAddedNewline(before, string(saved))
	if err = cmp.Or(err, readErr); err == nil && after != before {
		revision, err = write(ctx, opts, key, old, after)
	}

	switch {
	case err == nil:
		_ = os.RemoveAll(dir) // a failure must not replace the result
		return revision, nil
	case readErr == nil && after != before:
		return 0, fmt.Errorf("%w\nYour edit is saved in %s\nTo apply it, run the command again and copy your changes from that file", err, file)
	case readErr == nil:
		os.Remove(file)
	}

	if os.Remove(dir) != nil { // an editor that is killed may leave a recovery file
		err = fmt.Errorf("%w\nThe editor's files are in %s", err, dir)
	}
	return 0, err
}

// edit runs the editor until the file is valid, or the user accepts it.
func (e Editor) edit(ctx context.Context, file, before string) error {
	for {
		if err := run(ctx, e.Command, file); err != nil {
			return err
		}
		saved, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		problem := checkJSON(before, string(saved))
		if problem == nil {
			return nil
		}
		if reopen, err := e.Invalid(problem); err != nil || !reopen {
			return err
		}
	}
}

// checkJSON returns an error if a JSON object or array has become invalid. A value such as 30 is JSON only by accident.
func checkJSON(before, after string) error {
	if strings.IndexAny(strings.TrimSpace(before), "{[") != 0 || !json.Valid([]byte(before)) {
		return nil
	}
	syntaxErr, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(after), new(json.RawMessage)))
	if !ok {
		return nil
	}
	lines := strings.Split(after[:max(syntaxErr.Offset-1, 0)], "\n")
	column := utf8.RuneCountInString(lines[len(lines)-1]) + 1
	return fmt.Errorf("the value is no longer valid JSON: syntax error at line %d, column %d", len(lines), column)
}

// run lets a shell split the editor's arguments, as Git does. The traps make the shell wait for an editor
// that handles a signal. After Ctrl-C the edit continues, but after SIGTERM or SIGHUP it fails.
func run(ctx context.Context, editor term.Command, file string) error {
	command := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"), "vi")
	editor.Argv = []string{"/bin/sh", "-c", "trap : INT QUIT; trap 'exit 129' HUP; trap 'exit 143' TERM; " + command + ` "$@"`, "sh", file}
	if err := editor.Run(nil, ctx.Done()); err != nil {
		return fmt.Errorf("the editor %q failed, so the key was not written: %w", command, err)
	}
	return nil
}

// withoutAddedNewline removes the final newline that many editors add. A new value of several lines keeps it.
func withoutAddedNewline(before, after string) string {
	newMultiline := before == "" && strings.Count(after, "\n") > 1
	if strings.HasSuffix(before, "\n") || newMultiline {
		return after
	}
	if cut, ok := strings.CutSuffix(after, "\r\n"); ok && !strings.HasSuffix(before, "\r") {
		return cut
	}
	return strings.TrimSuffix(after, "\n")
}

// read returns nil if the key does not exist.
func read(ctx context.Context, opts *client.Options, key string) (kv *mvccpb.KeyValue, err error) {
	err = opts.Do(func(cl *clientv3.Client) error {
		ctx, cancel := opts.WithTimeout(ctx)
		defer cancel()
		resp, err := cl.Get(ctx, key)
		if err == nil && len(resp.Kvs) > 0 {
			kv = resp.Kvs[0]
		}
		return err
	})
	return kv, err
}

func write(ctx context.Context, opts *client.Options, key string, old *mvccpb.KeyValue, value string) (revision int64, err error) {
	put := clientv3.OpPut(key, value)
	if old != nil {
		put = clientv3.OpPut(key, value, clientv3.WithIgnoreLease())
	}

	// After a restore, another value can have the same revision. Comparing it in the transaction would double the request.
	if current, err := read(ctx, opts, key); err != nil {
		return 0, fmt.Errorf("cannot write the key: %w", err)
	} else if !bytes.Equal(current.GetValue(), old.GetValue()) {
		return 0, errChanged
	}

	err = opts.Do(func(cl *clientv3.Client) error {
		ctx, cancel := opts.WithTimeout(ctx)
		defer cancel()
		resp, err := cl.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", old.GetModRevision())).Then(put).Commit()
		switch {
		case err != nil && (client.IsUnavailable(err) || ctx.Err() != nil):
			return fmt.Errorf("the key may or may not have been written: %w", err)
		case err != nil:
			return fmt.Errorf("cannot write the key: %w", err)
		case !resp.Succeeded:
			return errChanged
		}
		revision = resp.Header.Revision
		return nil
	})
	return revision, err
}

package web

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"

	"github.com/tdewolff/minify/v2/js"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// Path is the console's path on a member.
const Path = "/console/"

//go:embed static
var static embed.FS

// contentSecurityPolicy lets a page load its own files and speak to its own member, and nothing else. So text
// from a key or value can never become a script, a style or a request.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// file is one of the console's files, ready to be sent.
type file struct {
	plain, gzipped    []byte // the content, uncompressed and gzip-compressed
	contentType, etag string // the Content-Type and ETag headers
}

// Handler serves the console below Path.
func Handler() http.Handler {
	load := sync.OnceValue(loadFiles)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f, ok := load()[strings.TrimPrefix(r.URL.Path, Path)]
		if !ok {
			http.NotFound(w, r)
			return
		}
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
			return
		}
		f.serve(w, r)
	})
}

func (f file) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")

	h.Set("Cache-Control", "no-cache") // a member may be upgraded at any time
	h.Set("ETag", f.etag)
	h.Set("Vary", "Accept-Encoding")
	if r.Header.Get("If-None-Match") == f.etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}

	h.Set("Content-Type", f.contentType)
	body := f.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.gzipped
	}
	if r.Method == http.MethodGet {
		_, _ = w.Write(body) // an error means that the client is gone
	}
}

// loadFiles reads and compresses all files, by their path below Path.
func loadFiles() map[string]file {
	files := map[string]file{}
	add := func(name string, plain []byte) {
		if path.Ext(name) == ".js" {
			plain = minifyScript(name, plain)
		}
		sum := sha256.Sum256(plain)
		files[name] = file{plain: plain, gzipped: compress(plain), contentType: mime.TypeByExtension(path.Ext(name)), etag: `"` + hex.EncodeToString(sum[:8]) + `"`}
	}

	add("kubernetesfields.js", []byte("export const {kinds, messages} = "+kubernetes.Fields)) // older browsers cannot import JSON
	err := fs.WalkDir(static, "static", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		plain, err := static.ReadFile(name)
		if err != nil {
			return err
		}
		add(strings.TrimPrefix(name, "static/"), plain)
		return nil
	})
	if err != nil {
		panic("web: read an embedded file: " + err.Error()) // the files are part of the program
	}

	files[""] = files["index.html"]
	return files
}

// minifyScript removes comments and whitespace, which are a fifth of the download. Names stay, for stack traces.
func minifyScript(name string, source []byte) []byte {
	var minified bytes.Buffer
	minifier := js.Minifier{KeepVarNames: true}
	if err := minifier.Minify(nil, &minified, bytes.NewReader(source), nil); err != nil {
		panic("web: minify " + name + ": " + err.Error()) // the files are part of the program
	}
	return minified.Bytes()
}

func compress(plain []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
	_, _ = w.Write(plain)                                 // writing to a buffer never fails
	_ = w.Close()
	return b.Bytes()
}

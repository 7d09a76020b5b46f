// Package web is the console: static files that show a cluster in a browser. Every member with
// --enable-console serves them under /console/.
//
// The files are plain HTML, CSS and JavaScript modules. They call the member's JSON gateway as any other
// client does, so the console can do nothing that its user could not do with curl.
//
// The package must not know the cluster, its data or its permissions: it only serves files. It minifies and
// compresses them at the first request. It owns no goroutine.
package web

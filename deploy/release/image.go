package main

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// A variant has the properties that differ between the images of a release.
type variant struct {
	file, name, tag string
	passwd, group   string
	program         string  // path of the binary
	before, after   []entry // the directories of the binary; the other directories, and the links
	config          v1.Config
}

// ownImage runs as a user who owns nothing but the data.
func ownImage(src source) variant {
	v := variant{
		file: src.name("image.tar"), name: "localhost/conclave", tag: src.version,
		passwd: "conclave:x:65532:65532:conclave:/var/lib/conclave:/sbin/nologin\n", group: "conclave:x:65532:\n",
		program: "usr/bin/conclave",
		before:  []entry{{name: "usr/bin/", mode: 0o755}},
		after:   []entry{{name: "var/lib/conclave/", mode: 0o700, uid: 65532}},
		config: v1.Config{
			User:       "65532:65532",
			Entrypoint: []string{"/usr/bin/conclave"},
			Env:        []string{"PATH=/usr/bin"},
			WorkingDir: "/var/lib/conclave",
			Volumes:    map[string]struct{}{"/var/lib/conclave": {}},
		},
	}

	for _, name := range etcdNames {
		v.after = append(v.after, entry{name: "usr/bin/" + name, mode: 0o777, link: "conclave"})
	}
	return v
}

// etcdImage has the user, the paths and the command of etcd's image, which is based on distroless/static.
// kubeadm appends /etcd to a repository, and chooses etcd's flags by the tag.
func etcdImage(src source) variant {
	v := variant{
		file: src.name("etcd-image.tar"), name: "localhost/conclave/etcd", tag: src.etcd + "-conclave." + src.version,
		passwd: "root:x:0:0:root:/root:/sbin/nologin\nnobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin\n" +
			"nonroot:x:65532:65532:nonroot:/home/nonroot:/sbin/nologin\n",
		group:   "root:x:0:\nnobody:x:65534:\nnonroot:x:65532:\n",
		program: "usr/local/bin/conclave",
		before:  []entry{{name: "usr/local/", mode: 0o755}, {name: "usr/local/bin/", mode: 0o755}},
		after:   []entry{{name: "root/", mode: 0o700}, {name: "var/etcd/", mode: 0o755}, {name: "var/lib/etcd/", mode: 0o755}},
		config: v1.Config{
			User:       "0",
			Cmd:        []string{"/usr/local/bin/etcd"},
			Env:        []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt"},
			WorkingDir: "/var/lib/etcd/",
		},
	}

	// A new volume gets its owner from the image. Services that used Bitnami's image mount one of these, as user 1001.
	v.after = append(v.after,
		entry{name: "bitnami/", mode: 0o755, uid: 1001},
		entry{name: "bitnami/etcd/", mode: 0o755, uid: 1001},
		entry{name: "bitnami/etcd/data/", mode: 0o700, uid: 1001},
	)
	for _, name := range etcdNames { // hard links, because installers copy single files out of the image
		v.after = append(v.after, entry{name: "usr/local/bin/" + name, mode: 0o755, link: v.program, hardLink: true})
	}
	return v
}

// writeImage writes an image for all Linux binaries as an OCI layout in a tar, which podman,
// skopeo, docker and containerd load.
func writeImage(src source, v variant, binaries []binary, work, out string) error {
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, b := range binaries {
		image, err := newImage(src, v, b)
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{
			Platform: &v1.Platform{OS: b.os, Architecture: b.arch},
		}})
	}

	dir := filepath.Join(work, v.file)
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	if err := path.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": v.tag,
		"io.containerd.image.name":          v.name + ":" + v.tag,
	})); err != nil {
		return err
	}

	if err := writeDockerManifest(path, index, v.name+":"+v.tag); err != nil {
		return err
	}
	return writeLayout(src, dir, filepath.Join(out, v.file))
}

// newImage builds the image for one architecture: the binary, its links, users and the public CAs.
func newImage(src source, v variant, b binary) (v1.Image, error) {
	entries := slices.Concat([]entry{
		{name: "etc/", mode: 0o755},
		{name: "etc/passwd", mode: 0o644, content: []byte(v.passwd)},
		{name: "etc/group", mode: 0o644, content: []byte(v.group)},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: publicRoots()},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/", mode: 0o755},
	}, v.before, []entry{
		{name: v.program, mode: 0o755, srcPath: b.path},
		{name: "usr/share/", mode: 0o755},
		{name: "usr/share/doc/", mode: 0o755},
		{name: "usr/share/doc/conclave/", mode: 0o755},
		{name: "usr/share/doc/conclave/copyright", mode: 0o644, srcPath: filepath.Join(src.root, "LICENSE")},
		{name: "usr/share/doc/conclave/" + noticesName, mode: 0o644, srcPath: b.notices},
		{name: "usr/share/doc/conclave/ca-certificates", mode: 0o644, content: []byte(rootsNotice)},
		{name: "var/", mode: 0o755},
		{name: "var/lib/", mode: 0o755},
	}, v.after)

	var content bytes.Buffer
	if err := writeTar(&content, src.time, entries); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(content.Bytes())), nil
	}, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}

	image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{
		Created: v1.Time{Time: src.time}, CreatedBy: "make release",
	}})
	if err != nil {
		return nil, err
	}

	config, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS = b.os
	config.Architecture = b.arch
	config.Created = v1.Time{Time: src.time}
	config.Config = v.config
	config.Config.ExposedPorts = map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}}
	config.Config.Labels = map[string]string{
		"org.opencontainers.image.title":    "conclave",
		"org.opencontainers.image.version":  src.version,
		"org.opencontainers.image.licenses": "Apache-2.0",
		"org.opencontainers.image.source":   "https://github.com/conclave-kv/conclave",
	}
	return mutate.ConfigFile(image, config)
}

// writeLayout puts the files of a layout into a tar, in the order of their names.
func writeLayout(src source, dir, to string) error {
	var entries []entry
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}

		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			entries = append(entries, entry{name: name + "/", mode: 0o755})
			return nil
		}
		entries = append(entries, entry{name: name, mode: 0o644, srcPath: path})
		return nil
	})
	if err != nil {
		return err
	}

	f, err := os.Create(to)
	if err != nil {
		return err
	}
	return errors.Join(writeTar(f, src.time, entries), f.Close())
}

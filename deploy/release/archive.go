package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"time"
)

// entry is a file, a directory or a link in an archive. The name of a directory ends with a slash.
type entry struct {
	name     string
	mode     int64
	srcPath  string // file with the content
	content  []byte // the content, if from is empty
	link     string
	hardLink bool // the link is not symbolic
	uid      int  // owner and group
}

// writeTar writes the entries in order. The archive is reproducible: it depends only on the entries and modTime.
func writeTar(w io.Writer, modTime time.Time, entries []entry) error {
	archive := tar.NewWriter(w)
	for _, e := range entries {
		text := e.content
		if e.srcPath != "" {
			var err error
			if text, err = os.ReadFile(e.srcPath); err != nil {
				return err
			}
		}

		header := &tar.Header{Typeflag: tar.TypeReg, Name: e.name, Mode: e.mode, Size: int64(len(text)), ModTime: modTime, Uid: e.uid, Gid: e.uid, Format: tar.FormatPAX}
		switch {
		case e.hardLink:
			header.Typeflag = tar.TypeLink
			header.Linkname = e.link
		case e.link != "":
			header.Typeflag = tar.TypeSymlink
			header.Linkname = e.link
		case e.name[len(e.name)-1] == '/':
			header.Typeflag = tar.TypeDir
		}

		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(text); err != nil {
			return err
		}
	}
	return archive.Close()
}

// documents returns the directory of an archive, with the licenses and the manual.
func documents(src source, b binary, dir string) ([]entry, error) {
	manual, err := src.readManual()
	if err != nil {
		return nil, err
	}
	entries := []entry{{name: dir + "/", mode: 0o755}, {name: dir + "/" + noticesName, mode: 0o644, srcPath: b.notices}}
	for _, e := range append(manual, entry{name: "LICENSE", mode: 0o644, srcPath: filepath.Join(src.root, "LICENSE")}) {
		e.name = dir + "/" + e.name
		entries = append(entries, e)
	}
	return entries, nil
}

// writeArchive writes the archive of one target: a directory with the program, and for Linux
// with systemd's units.
func writeArchive(src source, b binary, out string) error {
	name := src.name(b.os + "_" + b.arch)
	entries, err := documents(src, b, name)
	if err != nil {
		return err
	}

	entries = append(entries, entry{name: name + "/conclave", mode: 0o755, srcPath: b.path})
	if b.os == "linux" {
		entries = append(entries, entry{name: name + "/systemd/", mode: 0o755})
		files, err := filepath.Glob(filepath.Join(src.root, "deploy", "systemd", "*"))
		if err != nil {
			return err
		}
		for _, f := range files {
			mode := int64(0o644)
			if filepath.Ext(f) == "" {
				mode = 0o755
			}
			entries = append(entries, entry{name: path.Join(name, "systemd", filepath.Base(f)), mode: mode, srcPath: f})
		}
	}

	return writeCompressed(filepath.Join(out, name+".tar.gz"), gzip.BestCompression, src.time, entries)
}

// writeEtcdArchive writes an archive with the layout and program names of an etcd release. The programs are copies,
// not links, because installers extract or move single files.
func writeEtcdArchive(src source, b binary, out string) error {
	name := "etcd-v" + src.etcd + "-" + b.os + "-" + b.arch
	entries, err := documents(src, b, name)
	if err != nil {
		return err
	}
	for _, program := range etcdNames {
		entries = append(entries, entry{name: name + "/" + program, mode: 0o755, srcPath: b.path})
	}
	return writeCompressed(filepath.Join(out, src.name(name+".tar.gz")), gzip.BestSpeed, src.time, entries)
}

func writeCompressed(path string, level int, modTime time.Time, entries []entry) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	compressor, err := gzip.NewWriterLevel(f, level)
	if err == nil {
		err = errors.Join(writeTar(compressor, modTime, entries), compressor.Close())
	}
	return errors.Join(err, f.Close())
}

package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

func main() {
	root := flag.String("root", "../..", "root of the repository")
	out := flag.String("out", "", "output directory (default: dist in the repository)")
	targets := flag.String("targets", "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64",
		"comma-separated OS/ARCH pairs; for tests, OS/ARCH=FILE packages a statically linked binary instead of compiling")
	key := flag.String("key", "", "PEM-encoded ECDSA private key for signing the checksums")
	registry := flag.String("registry", "", "host and path of the published images (default for a build: "+projectRegistry+")")
	step := flag.String("publish", "", "instead of building, run a step of publishing: check, images or files")
	tag := flag.String("tag", "", "the Git tag to publish")
	flag.Parse()
	if *out == "" {
		*out = filepath.Join(*root, "dist")
	}

	var err error
	if *step != "" {
		err = publish(*step, *root, *out, *registry, *tag)
	} else {
		err = release(*root, *out, strings.Split(*targets, ","), *key, cmp.Or(*registry, projectRegistry))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// release builds all release files for the targets in out. The chart defaults to the image in registry.
func release(root, out string, targets []string, key, registry string) error {
	if err := checkRegistry(registry); err != nil {
		return err
	}
	signer, err := readKey(key) // first, so that a bad key fails before the slow build
	if err != nil {
		return err
	}
	src, err := readSource(root)
	if err != nil {
		return err
	}
	if err := clean(out); err != nil {
		return err
	}

	packaged, err := packageChart(src, registry)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(out, packaged.file), packaged.archive, 0o644); err != nil {
		return err
	}

	work, err := os.MkdirTemp("", "conclave-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work) //nolint:errcheck // the system's directory for what may stay

	var linux []binary
	for _, target := range targets {
		b, err := build(src, work, target)
		if err != nil {
			return err
		}

		steps := []func(source, binary, string) error{writeArchive, writeSBOM}
		if b.os == "linux" {
			linux = append(linux, b)
			steps = append(steps, writePackages, writeEtcdArchive)
		}
		for _, step := range steps {
			if err := step(src, b, out); err != nil {
				return fmt.Errorf("%s: %w", target, err)
			}
		}
	}

	if len(linux) > 0 {
		if err := writeLinks(src, work, out); err != nil {
			return err
		}
		for _, v := range []variant{ownImage(src), etcdImage(src)} {
			if err := writeImage(src, v, linux, work, out); err != nil {
				return err
			}
		}
	}
	return writeSums(out, signer)
}

// clean creates the directory out, and removes the files of an earlier release from it.
func clean(out string) error {
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	for _, pattern := range []string{"conclave*", sumsName + "*", digestsName} {
		old, err := filepath.Glob(filepath.Join(out, pattern))
		if err != nil {
			return err
		}
		for _, path := range old {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}

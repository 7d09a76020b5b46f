package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// publication is a tagged commit that may be published.
type publication struct {
	source
	tag      string
	notes    string
	out      string
	registry string
	chart    chart
}

// publish runs one step of publishing the files in out. Each step repeats the checks of the step "check".
func publish(step, root, out, registry, tag string) error {
	if registry == "" || tag == "" {
		return errors.New("publishing needs RELEASE_TAG, such as v1.2.3, and RELEASE_REGISTRY, such as ghcr.io/OWNER")
	}
	if err := checkRegistry(registry); err != nil {
		return err
	}
	src, err := readSource(root)
	if err != nil {
		return err
	}

	p := publication{source: src, tag: tag, out: out, registry: registry}
	if err := p.checkCommit(); err != nil {
		return err
	}
	if p.notes, err = p.readNotes(); err != nil {
		return err
	}
	if p.chart, err = packageChart(src, registry); err != nil {
		return err
	}

	switch step {
	case "check":
		return nil
	case "images":
		return p.pushImages()
	case "files":
		return p.uploadFiles()
	}
	return fmt.Errorf("unknown step %q: expected check, images or files", step)
}

// checkCommit verifies that the tag names the version, and exactly the files of the work tree.
func (p publication) checkCommit() error {
	if p.tag != "v"+p.version {
		return fmt.Errorf("the tag is %q, but internal/base/version says %s: correct one of them", p.tag, p.version)
	}

	tags, err := exec.Command("git", "-C", p.root, "tag", "--points-at", "HEAD").Output()
	if err != nil {
		return fmt.Errorf("list the tags of the commit: %w", withStderr(err))
	}
	if !slices.Contains(strings.Fields(string(tags)), p.tag) {
		return fmt.Errorf("the current commit does not have the tag %s", p.tag)
	}

	changes, err := exec.Command("git", "-C", p.root, "status", "--porcelain").Output()
	if err != nil {
		return fmt.Errorf("read the status of the work tree: %w", withStderr(err))
	}
	if len(changes) > 0 {
		return fmt.Errorf("the work tree differs from %s; publish from a clean clone:\n%s", p.tag, changes)
	}
	return nil
}

// readNotes returns the version's section of the changelog, with links that work outside the repository.
func (p publication) readNotes() (string, error) {
	changelog, err := os.ReadFile(filepath.Join(p.root, "CHANGELOG.md"))
	if err != nil {
		return "", err
	}

	heading := "## " + p.version
	_, rest, _ := strings.Cut(string(changelog), "\n"+heading+"\n")
	notes, _, _ := strings.Cut(rest, "\n## ")
	notes = strings.TrimSpace(notes)
	if notes == "" {
		return "", fmt.Errorf("CHANGELOG.md has no release notes under %q", heading)
	}
	return relativeLink.ReplaceAllString(notes, "]("+repository+"/blob/"+p.tag+"/$1$2)"), nil
}

// verifiedFiles returns the paths of the files to publish: the checksums, their signature, and the files that they list.
func (p publication) verifiedFiles() ([]string, error) {
	sumsFile := filepath.Join(p.out, sumsName)
	sums, err := os.ReadFile(sumsFile)
	if err != nil {
		return nil, fmt.Errorf("%w; run make release RELEASE_KEY=FILE", err)
	}
	if _, err := os.Stat(sumsFile + ".sig"); err != nil {
		return nil, fmt.Errorf("the checksums are not signed: %w; run make release RELEASE_KEY=FILE", err)
	}

	// The chart contains the version, the time of the commit and the registry.
	chartSum := fmt.Appendf(nil, "%x  %s\n", sha256.Sum256(p.chart.archive), p.chart.file)
	if !bytes.Contains(sums, chartSum) {
		return nil, fmt.Errorf("%s was not built from %s for %s; run make release again", p.out, p.tag, p.registry)
	}

	files := []string{sumsFile, sumsFile + ".sig"}
	for line := range strings.Lines(string(sums)) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		file := filepath.Join(p.out, name)
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if fmt.Sprintf("%x", sha256.Sum256(content)) != sum {
			return nil, fmt.Errorf("%s does not match its checksum; run make release again", file)
		}
		files = append(files, file)
	}
	return files, nil
}

// uploadFiles creates the GitHub release. gh keeps it a draft until all files are uploaded, and does not replace a published one.
func (p publication) uploadFiles() error {
	files, err := p.verifiedFiles()
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(p.out, digestsName)); err != nil {
		return fmt.Errorf("the chart's image is not published: %w; run make publish-images", err)
	}

	args := []string{"release", "create", p.tag, "--verify-tag", "--title", "conclave " + p.version, "--notes-file", "-"}
	gh := exec.Command("gh", slices.Concat(args, files)...)
	gh.Stdin = strings.NewReader(p.notes)
	gh.Stdout = os.Stdout
	gh.Stderr = os.Stderr
	if err := gh.Run(); err != nil {
		return fmt.Errorf("create the GitHub release with gh: %w", err)
	}
	return nil
}

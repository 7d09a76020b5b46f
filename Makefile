# Run `make help` for the list of targets. The suites behind soak, interop, bench, record and
# release-check are defined in test/releasecheck/suites.yaml. .ci/tool has the versions of the tools.

# Tests build programs with -trimpath. With it everywhere, each package is compiled only once.
export GOFLAGS := $(filter-out -trimpath,$(shell go env GOFLAGS)) -trimpath

# The slowest packages start first, so that none of them runs alone at the end.
PACKAGES := ./test/cluster ./cmd/conclave ./test/lifecycle ./test/autopilot ./member ./raftstore ./...
RACE ?= $(PACKAGES)
# Tests in real time mostly wait: it takes three packages to keep two CPUs busy.
PACKAGES_AT_ONCE ?= 3

# test/kubernetes takes minutes to compile, so only the suite lint-kubernetes lints it.
MODULES ?= . deploy/release test/external
LINT_PACKAGES ?= ./...

.DEFAULT_GOAL := build
.PHONY: build help check test grpc-go grpc-go-all race race-all race-interop race-build interop-build dev-smoke clean \
	lint eslint vet fmt-check tidy-check source-check manifests-check generate-check \
	vulncheck generate reference manifests site site-serve \
	interop-programs soak interop bench record release-check full runner \
	publish-check publish-images publish-files

##@ Build and test

build: ## Build bin/conclave
	go build -o bin/conclave ./cmd/conclave

check: ## Check a change before you submit it (about three minutes)
	.ci/check

test: ## Run the tests that need only Go; TEST_LONG=1 adds the long cases
	go test -p $(PACKAGES_AT_ONCE) -timeout 20m $(PACKAGES)

grpc-go-all: grpc-go
grpc-go: ## Run the tests of api with --client-server grpc
	go test ./api -grpc-go

race: ## Run the tests with the race detector; RACE=./kv selects packages
	.ci/race -p $(PACKAGES_AT_ONCE) -timeout 30m -short $(RACE)

race-all: export TEST_SLOW=1
race-all: race ## The same, with the tests that are too slow for CI

# One cluster with the race detector keeps two CPUs busy. Beside others, its requests time out.
race-interop: interop-programs ## Run follow, make-mirror and both proxies as processes with the race detector
	.ci/race -tags interop -timeout 20m -parallel 1 -run '^Test(Follow|MakeMirror|Proxy|Relay)_' ./test/cluster ./cmd/conclave

race-build: ## Compile the tests of race without running them
	.ci/race -exec true $(RACE)

interop-build: ## Compile the tests with the tag interop without running them
	go test -tags interop -exec true ./...

dev-smoke: ## Run the README's first command
	test/dev-smoke.sh

interop-programs: ## Build etcd, etcdctl and etcdutl into bin/interop
	test/interop/build.sh

clean: ## Remove bin, dist and .tools
	rm -rf bin dist .tools

help: runner ## Show this list
	@awk -F ':.* ## ' '/^##@ / { print "\n" substr($$0, 5) } /^[a-z-]+:.* ## / { printf "  %-20s %s\n", $$1, $$2 }' Makefile
	@bin/releasecheck list

##@ Verify

# The linter's cache holds absolute paths, so it must not be shared between checkouts.
lint: export GOLANGCI_LINT_CACHE ?= $(CURDIR)/bin/lint-cache
lint: ## Run golangci-lint, which includes go vet, in each of MODULES; LINT_PACKAGES=./kv selects packages
	linter=$$(.ci/tool golangci-lint)/golangci-lint && \
	for module in $(MODULES); do (cd $$module && GOMEMLIMIT=8GiB "$$linter" run --allow-parallel-runners $(LINT_PACKAGES)) || exit; done

eslint: ## Run ESLint on the JavaScript files (needs npm)
	npm ci --prefix .ci/eslint --ignore-scripts --no-audit --no-fund --silent
	.ci/eslint/node_modules/.bin/eslint --config .ci/eslint/eslint.config.js $$(git ls-files --cached --others --exclude-standard '*.js' '*.mjs')

vet: ## Run only go vet in each of MODULES
	for module in $(MODULES); do go vet -C $$module -tags interop ./... || exit; done

fmt-check: ## Check that all files are formatted with gofmt
	@files=$$(gofmt -l $$(git ls-files '*.go')) && [ -z "$$files" ] || { echo "run gofmt -w" $$files; exit 1; }

# test/stepca and test/promtool are large, and do not depend on the main module.
tidy-check: ## Check that go.mod is tidy, in the nested modules too
	for file in $$(git ls-files go.mod '*/go.mod' ':!test/stepca' ':!test/promtool'); do go mod tidy -C $$(dirname $$file) -diff || exit; done

source-check: ## Check the rules of the architecture, the suite table and the mutation patches
	go test ./test/floorplan
	go test ./test/releasecheck ./test/mutations -run '^(TestTable_|TestPatches_)'

manifests-check: ## Check that deploy/kubernetes/manifests are up to date
	helm=$$(.ci/tool helm) && KUBERNETES=$$helm go test -C test/external/deploy -count=1 -run '^TestManifests_current$$' .

generate-check: ## Check that *.pb.go are up to date
	.ci/generate --check

# The URL of the vulnerability database; a local copy is file:///DIRECTORY.
VULNDB ?= https://vuln.go.dev
vulncheck: ## Check for known vulnerabilities (needs the internet)
	"$$(.ci/tool govulncheck)/govulncheck" -db $(VULNDB) ./cmd/conclave ./embed

##@ Generate

generate: ## Generate *.pb.go from the .proto files
	.ci/generate

reference: ## Generate docs/reference/ and the architecture diagram
	go test ./cmd/conclave ./daemon ./internal/health ./test/floorplan -count=1 -run '^TestReference_' -reference

manifests: ## Generate deploy/kubernetes/manifests, and the chart's copy of the alerts
	helm=$$(.ci/tool helm) && KUBERNETES=$$helm go test -C test/external/deploy -count=1 -run '^TestManifests_current$$' . -write

site site-serve: export NO_MKDOCS_2_WARNING=1
site: ## Build the manual into bin/site, and check its links and anchors
	"$$(.ci/tool mkdocs)/python" -B deploy/site/hooks_test.py
	"$$(.ci/tool mkdocs)/mkdocs" build --strict

site-serve: ## Serve the manual, with search, at http://127.0.0.1:8000
	"$$(.ci/tool mkdocs)/mkdocs" serve

##@ Publish (the release workflow runs these, with RELEASE_TAG and RELEASE_REGISTRY)

PUBLISH = go run -C deploy/release . -tag "$$RELEASE_TAG" -registry "$$RELEASE_REGISTRY" -publish

publish-check: ## Check that the tag, the version, the changelog and the work tree match
	$(PUBLISH) check

publish-images: ## Push the images and the chart in dist to the registry (needs docker login)
	$(PUBLISH) images

publish-files: ## Create the GitHub release from dist (needs gh)
	$(PUBLISH) files

##@ Suites (T selects some, as in: make soak T=kills)

T :=

soak: runner ## Run the long forms of tests; without T, all of them (hours)
	@bin/releasecheck run $(or $(T),soak)

interop: runner ## Test with other projects' programs; without T, as CI does (Debian 12, root)
	@bin/releasecheck run $(or $(T),interop-test)

bench: runner ## Run benchmarks; the default is T=throughput
	@bin/releasecheck run $(or $(T),throughput)

record: runner ## Record checked-in files from real programs; T is required
	@bin/releasecheck run $(T)

release-check: runner ## Run every test suite, or resume; T runs some again after a fix (Debian 12, root)
	@bin/releasecheck check $(T)

full: runner ## The same, with every suite in its longest form (many hours)
	@bin/releasecheck full $(T)

# Any other target is the name of a suite, as in make kills or make release.
.DEFAULT:
	@$(MAKE) --no-print-directory runner
	@bin/releasecheck run $@

runner:
	@go build -o bin/releasecheck ./test/releasecheck

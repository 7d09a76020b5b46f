# Run `make help` for the list of targets. Tools are built from source at the versions below, or
# installed from conda-forge with micromamba, into TOOLS.

GO    ?= go
TOOLS ?= $(CURDIR)/.tools

PROTOC_GEN_GO      := v1.36.12
PROTOC_GEN_GO_GRPC := v1.6.2
PROTOC_GEN_GATEWAY := v2.29.0
GOLANGCI_LINT      := 2.12.2
GOVULNCHECK        := v1.10.0
ACTIONLINT         := v1.7.12
MKDOCS             := python=3.12 mkdocs=1.6.1 mkdocs-material=9.7.6 markdown=3.11 markdown-it-py=4.2.0 pygments=2.21.0

# The slowest packages start first, so that none of them runs alone at the end.
LONGEST := ./test/trust ./test/lifecycle ./test/cluster ./raftstore ./cmd/conclave

# Cluster tests mostly wait: it takes three packages, or eight interop tests, to keep two CPUs busy.
PACKAGES_AT_ONCE ?= 3
INTEROP_PARALLEL ?= 8

# Nested modules hold the dependencies that conclave must not have.
nested_modules = $(patsubst %/go.mod,./%,$(shell git ls-files '*/go.mod'))
# Every module that has Go files, except test/kubernetes. It takes minutes to compile, so only
# make lint-kubernetes lints it.
MODULES ?= . $(foreach module,$(filter-out ./test/kubernetes,$(nested_modules)),$(if $(shell git ls-files '$(module)/*.go'),$(module)))
# test/stepca is large and does not depend on the main module, so tidy-check skips it.
NESTED = $(filter-out ./test/stepca,$(nested_modules))

# The race detector runs on every package whose code or tests start a goroutine or synchronize.
# test/floorplan only parses source files.
concurrency := '^\s*go [^ ]|\.Go\(|AfterFunc\(|"sync(/atomic)?"'
concurrent = $(patsubst %/,./%,$(sort $(dir $(shell git grep --untracked -lE $(concurrency) -- '*.go'))))
RACE ?= $(filter-out ./test/floorplan $(nested_modules) $(nested_modules:=/%),$(concurrent))

# These tests take the longest under the race detector, and mostly repeat one sequential step on
# many inputs. make test runs them without it, and make race-all with it.
slow_under_race := UnreadLeaves_ Open_damage CompressValues_ Pages_read MakePlain_ Import_flipped Defragment_random Defragment_crash \
	Install_breaksAnywhere Install_continuesWithDamage Store_random Archive_random Renewals_ Lease_random Batch_deleteLong \
	Run_renewsAndStops CertScripts Help_examples Restore_ Doctor_faults FirstState_ CVE Advisories_ Recover_ Readmit_ \
	Trust_replacedUnderLoad Auth_ Audit_ Secure_ Streams_ Install_continues Cluster_answers \
	BadInput_commands SavedFiles SnapshotStatus_ Store_everyFlippedBit Convert_random Examine_flipped Examine_sectors \
	Copies_ofAChecksummedFile Copies_damageDoesNotLeave Merge_seededFaults Keeper_otherHistory Providers_store JWT_knownIsBounded \
	Plan_week Duplicates_ Revert_resumes RestoreFrom_discovery Hub_random Writer_sizes Makefile_ \
	Help_fits BadInput_server ReportIgnored_ AskKeys_ Candidates_coverAllNames ContextRules_ InstallPace_findsTheRoom InstallPace_busyHost \
	SaveIndex_released SaveIndex_sharedWithReleases
space := $(subst ,, )
race_skipped_in_ci := ^Test($(subst $(space),|,$(strip $(slow_under_race))))
RACE_SLOW ?= |$(race_skipped_in_ci)
# A pattern of the tests to run.
RACE_RUN ?= .

# bcrypt's cipher shares no memory. Instrumented, it takes seconds for each login.
export RACE_FLAGS := -race -gcflags=golang.org/x/crypto/blowfish=-race=false

# These tests change the peer URL of a running follower. hashicorp/raft v1.8.0 then writes the
# follower's address (raft.go:625) while replication copies the same struct without the lock
# (replication.go:660). The reader uses only the ID, so the race is harmless. It cannot be avoided,
# because released members read peer URLs from that address. The tests run in make test.
RACE_SKIP := ^(TestPeers_fromHTTPToHTTPS(|Together|AsWithEtcd)|TestMembership_moved(|Back|TooLate))$$
# This test makes thousands of writes in a row, so it is skipped as well.
RACE_SKIP := $(RACE_SKIP)|^TestKube_contract$$

# The interop tests of follow, make-mirror, gateway and grpc-proxy, which are long-running commands.
RACE_INTEROP := ^Test(Follow|MakeMirror|Proxy|Relay)_

# The tests with the build tag interop: their files, names and packages. The untagged tests of
# these packages are not repeated.
interop_files = $(shell git grep -l '^//go:build interop' -- '*_test.go' $(nested_modules:./%=':!%'))
interop_tests = $(shell grep -ohE '^func Test[A-Z][A-Za-z0-9_]*' $(interop_files) /dev/null | cut -c6- | paste -sd'|')
INTEROP ?= ./test/cluster $(addprefix ./,$(sort $(dir $(interop_files))))
# A pattern of interop tests to skip.
INTEROP_SKIP ?=
interop_skipped_in_ci = $(shell grep -o "INTEROP_SKIP='[^']*'" .ci/run | grep -oE 'Test\w+' | paste -sd'|')

# The targets record, soak, interop and bench are groups, and T selects members of a group:
# `make soak T=kills`. Each member is also a target, so `make kills` does the same.
T :=
# members GROUP,DEFAULT is T, or DEFAULT if T is empty. It fails if T is not in the variable GROUP.
members = $(if $(filter $(1),$(MAKECMDGOALS)),$(if $(filter-out $($(1)),$(or $(T),$(2),none)),\
	$(error make $(1): set T to one or more of: $($(1)))))$(or $(T),$(2))
record  := recording screenshots apiserver-requests snapshots
soak    := simulation fuzz partitions heavy recoveries kills trials starts follow trust logins lifecycle autopilot damage backups restores reverts formats \
	robustness robustness-control rig mutations
interop := interop-test kvdiff h2spec faultfs release-test acme certlint console patroni chart-test deploy-test packages \
	robustness-test kubernetes-storage login
bench   := throughput report whole-api failover bench-test

# The suites of release-check and full. interop-test is replaced by its parts.
suites = ci interop-programs $(patsubst interop-test,interop-tagged,$(interop)) $(soak) bench-test grpc-go-all race-all \
	lint lint-kubernetes actionlint release

.DEFAULT_GOAL := build
.PHONY: help build check test grpc-go race race-interop lint linter vet fmt-check tidy-check apidiff dev-smoke clean \
	generate generate-check reference site site-serve manifests interop-programs interop-tagged race-build interop-build full release \
	release-check ci grpc-go-all race-all lint-kubernetes vulncheck actionlint \
	record $(record) soak $(soak) interop $(interop) bench $(bench)

# install PACKAGE@VERSION builds a tool into the target's directory. go does not retry a download that times out.
install = for attempt in 1 2 3; do GOBIN=$(@D) $(GO) install $(1) && exit; done; exit 1

# A tool's path includes its version, so a new version is installed automatically. Building
# the linter takes minutes, so conda-forge's build is preferred.
LINTER := $(TOOLS)/golangci-lint-$(GOLANGCI_LINT)/bin/golangci-lint
$(LINTER):
	{ command -v micromamba && micromamba create -q -y -p $(abspath $(@D)/..) -c conda-forge golangci-lint=$(GOLANGCI_LINT); } || \
		{ $(call install,github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$(GOLANGCI_LINT)); }

$(TOOLS)/govulncheck-$(GOVULNCHECK)/govulncheck:
	$(call install,golang.org/x/vuln/cmd/govulncheck@$(GOVULNCHECK))

$(TOOLS)/actionlint-$(ACTIONLINT)/actionlint:
	$(call install,github.com/rhysd/actionlint/cmd/actionlint@$(ACTIONLINT))

HELM := $(TOOLS)/helm/bin/helm
$(HELM):
	micromamba create -q -y -p $(TOOLS)/helm -c conda-forge kubernetes-helm=4

SITE_TOOLS := $(TOOLS)/mkdocs-$(firstword $(shell echo $(MKDOCS) | cksum))
$(SITE_TOOLS)/bin/mkdocs:
	for attempt in 1 2 3; do micromamba create -y -p $(SITE_TOOLS) -c conda-forge $(MKDOCS) && exit; rm -rf $(SITE_TOOLS); done; exit 1

# The API server, its controllers, kubectl, kubeadm, helm and Prometheus.
$(TOOLS)/kubernetes/bin/kube-apiserver:
	micromamba create -y -p $(TOOLS)/kubernetes -c conda-forge kubernetes-server=1.34 kubernetes-client kubernetes-helm=4 prometheus

$(TOOLS)/seaweedfs/bin/weed:
	micromamba create -y -p $(TOOLS)/seaweedfs -c conda-forge seaweedfs

##@ Development

help: ## Show this list
	@awk '/^##@ / { printf "\n%s\n", substr($$0, 5) } \
		match($$0, /^[a-z0-9-]+:.* ###? /) { name = $$1; sub(/:.*/, "", name); if (/ ### /) name = "  T=" name; \
			printf "  %-23s %s\n", name, substr($$0, RLENGTH + 1) }' $(firstword $(MAKEFILE_LIST))

build: ## Build bin/conclave
	$(GO) build -trimpath -o bin/conclave ./cmd/conclave

check: ## Check a change before you submit it (under three minutes)
	.ci/check

test: ## Run the tests that need only Go; TEST_LONG=1 adds the slow cases
	$(GO) test -p $(PACKAGES_AT_ONCE) $(TEST_FLAGS) $(LONGEST) ./...

# TestGoAway and the gateway's tests take most of the time.
GRPC_GO_SKIP ?= ^Test(GoAway|Gateway|WebSocket|Listener_tenThousand)
grpc-go: ## Run the tests of api with --client-server grpc
	$(GO) test $(TEST_FLAGS) ./api -skip '$(GRPC_GO_SKIP)' -grpc-go

race: ## Run the tests of concurrent packages with the race detector
	.ci/race -p $(PACKAGES_AT_ONCE) -timeout 20m -short -run '$(RACE_RUN)' -skip '$(RACE_SKIP)$(RACE_SLOW)' $(filter $(RACE),$(LONGEST)) $(RACE)

race-interop: interop-programs ## Run follow, make-mirror and both proxies as processes with the race detector
	.ci/race -tags interop -timeout 20m -parallel 4 -run '$(RACE_INTEROP)' ./test/cluster ./cmd/conclave

dev-smoke: ## Run the README's first command
	test/dev-smoke.sh

# The linter's cache holds absolute paths, so it must not be shared between checkouts.
export GOLANGCI_LINT_CACHE ?= $(CURDIR)/bin/lint-cache

linter: $(LINTER)

lint: linter ## Run golangci-lint, which includes go vet, in each of MODULES
	@export GOGC=400 GOMEMLIMIT=8GiB; \
	failed=; for module in $(MODULES); do \
		echo "lint $$module"; ( cd $$module && $(LINTER) run --allow-parallel-runners ./... ) || failed="$$failed $$module"; \
	done; [ -z "$$failed" ] || { echo "lint failed in:$$failed"; exit 1; }

vet: ## Run only go vet in each of MODULES
	for module in $(MODULES); do $(GO) vet -C $$module -tags interop ./... || exit; done

fmt-check: ## Check that all files are formatted with gofmt
	@out=$$(gofmt -l $$(git ls-files '*.go')); \
	if [ -n "$$out" ]; then echo "gofmt these files:"; echo "$$out"; exit 1; fi

tidy-check: ## Check that go.mod is tidy, in the nested modules too
	$(GO) mod tidy -diff
	for module in $(NESTED); do ( cd $$module && $(GO) mod tidy -diff ) || exit; done

apidiff: ## Check that exported Go names are compatible with each release
	$(GO) run ./test/apidiff

# The URL of the vulnerability database; a local copy is file:///DIRECTORY.
VULNDB ?= https://vuln.go.dev
vulncheck: $(TOOLS)/govulncheck-$(GOVULNCHECK)/govulncheck ## Check conclave and its Go packages for known vulnerabilities (needs the internet)
	$< -db $(VULNDB) ./cmd/conclave ./embed

actionlint: $(TOOLS)/actionlint-$(ACTIONLINT)/actionlint ## Check the GitHub workflows
	$<

clean: ## Remove bin, dist and .tools
	rm -rf bin dist .tools

##@ Generated files

PLUGINS := $(TOOLS)/pb-$(PROTOC_GEN_GO)-$(PROTOC_GEN_GO_GRPC)-$(PROTOC_GEN_GATEWAY)

$(PLUGINS)/protoc-gen-go:
	$(call install,google.golang.org/grpc/cmd/protoc-gen-go-grpc@$(PROTOC_GEN_GO_GRPC))
	$(call install,github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-grpc-gateway@$(PROTOC_GEN_GATEWAY))
	$(call install,google.golang.org/protobuf/cmd/protoc-gen-go@$(PROTOC_GEN_GO))

# The packages with .proto files, and the modules that those files import.
PB_DIRS := internal/pb/conclavepb internal/pb/lockpb
GOOGLEAPIS := github.com/grpc-ecosystem/grpc-gateway@v1.16.0
module = $$($(GO) mod download -json $(1) | sed -n 's/^\t"Dir": "\(.*\)",/\1/p')

# generate_into DIR writes the Go code for PB_DIRS below DIR: messages, services and JSON routes.
# protoc comes from Debian's protobuf-compiler.
generate_into = for d in $(PB_DIRS); do mkdir -p $(1)/$$d && PATH=$(PLUGINS):$$PATH protoc -I $$d \
	-I etcd/api=$(call module,go.etcd.io/etcd/api/v3) -I $(call module,github.com/grpc-ecosystem/grpc-gateway/v2) \
	-I $(call module,$(GOOGLEAPIS))/third_party/googleapis \
	--go_out=$(1)/$$d --go_opt=paths=source_relative \
	--go-grpc_out=$(1)/$$d --go-grpc_opt=paths=source_relative \
	--grpc-gateway_out=$(1)/$$d --grpc-gateway_opt=paths=source_relative $$d/*.proto || exit; done

generate: $(PLUGINS)/protoc-gen-go ## Generate *.pb.go from the .proto files
	$(call generate_into,.)

# The header names the protoc version, which differs between machines.
generate-check: $(PLUGINS)/protoc-gen-go ## Check that *.pb.go are up to date
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && ( $(call generate_into,$$dir) ) && \
	for d in $(PB_DIRS); do for f in "$$dir"/$$d/*.pb*.go $$d/*.pb*.go; do \
		diff -u -I '^// .*protoc  *v' $$d/$${f##*/} "$$dir"/$$d/$${f##*/} || \
			{ echo "$$d/$${f##*/} is out of date: run make generate"; exit 1; }; \
	done; done

reference: ## Generate docs/reference/ and the architecture diagram
	$(GO) test ./cmd/conclave ./daemon ./test/floorplan -count=1 -run '^TestReference_' -reference

site site-serve: export NO_MKDOCS_2_WARNING=1

site: $(SITE_TOOLS)/bin/mkdocs ## Build the manual into bin/site, and check its links and anchors
	$(SITE_TOOLS)/bin/python -B deploy/site/hooks_test.py
	$< build --strict

site-serve: $(SITE_TOOLS)/bin/mkdocs ## Serve the manual, with search, at http://127.0.0.1:8000
	$< serve

manifests: $(HELM) ## Generate deploy/kubernetes/manifests from the Helm chart
	cd test/external/deploy && KUBERNETES=$(abspath $(<D)) $(GO) test -count=1 -run '^TestManifests_current$$' . -write

record: $(call members,record) ## Record checked-in files from real programs; T is required

recording: ### docs/dev.svg, the terminal session in the README
	$(GO) test ./test/readme -count=1 -run '^TestRecording$$' -recording $(CURDIR)/docs/dev.svg

HISTORY ?= 15m
screenshots: ### The screenshots of the console in docs/, after HISTORY of load for the charts
	cd test/external/console && $(GO) test -count=1 -timeout 30m . -run '^TestPictures$$' -pictures $(CURDIR)/docs -history $(HISTORY)

apiserver-requests: $(TOOLS)/kubernetes/bin/kube-apiserver ### The requests of kube-apiserver that bench replays
	$(GO) run ./bench record -kubernetes $(abspath $(<D))

snapshots: interop-programs ### Snapshots of etcd 3.4 to 3.7, and etcd's responses (Debian 12)
	test/snapshots/build.sh
	$(GO) test -tags interop ./test/snapshots -count=1 -run '^TestRecord_history$$' -record

##@ Long tests

# How much each test does. The simulation runs SCHEDULES seeds, starting at FIRST.
SCHEDULES        ?= 100000
FIRST            ?= 10000
PARTITION_ROUNDS ?= 100
RECOVERIES       ?= 50
KILL_ROUNDS      ?= 200
STARTS           ?= 100
TRUST_TIME       ?= 1h
SEQUENCES        ?= 300
FAULTS           ?= 600
WEEKS            ?= 20
BRANCH_SEQUENCES ?= 10000
SHIPPER_SKIP     ?=
FUZZ_TIME        ?= 30s
FUZZ_DIRS        ?= .
ROUNDS           ?= 300
ROUNDS_AT_ONCE   ?= 2
CONTROL_ROUNDS   ?= 6
RIG_SEEDS        ?= 3
FOLLOW_KEYS      ?= 100000
FOLLOW_ROUNDS    ?= 6
REVERT_KEYS      ?= 1000000
RESTORE_TARGETS  ?= 100
RESTORE_FAULTS   ?= 12
RESTORE_MIB      ?= 1024
RESTORE_CHANGES  ?= 360000

$(soak) $(interop): export TEST_LONG=1

soak: $(call members,soak,$(soak)) ## Run the long forms of tests; without T, all of them (hours)

simulation: ### Formation and autopilot, then consensus, under fault schedules in fake time (1,200 a minute on two cores)
	$(GO) test ./internal/autopilot -count=1 -timeout 0 -v -run '^TestSimulation$$' -schedules $(SCHEDULES) -first $(FIRST)
	$(GO) test ./raftstore -count=1 -timeout 0 -run '^TestSimulation$$' -schedules $(SCHEDULES) -first $(FIRST)

robustness: ### etcd's robustness validators and the other workloads, ROUNDS each, under every fault (root, /dev/fuse)
	cd test/external/robustness && $(GO) test -count=1 -timeout 0 -v -rounds $(ROUNDS) -at-once $(ROUNDS_AT_ONCE)

robustness-control: interop-programs ### The same traffic and validators on etcd
	cd test/external/robustness && $(GO) test -count=1 -timeout 0 -v -run '^TestHistory$$' -rounds $(CONTROL_ROUNDS) -etcd $(CURDIR)/bin/interop/etcd

rig: interop-programs ### Every fault of the robustness tests takes effect on 1, 3 and 5 members (root, /dev/fuse)
	cd test/external/robustness/rig && $(GO) test -count=1 -timeout 0 -v -faults all -repeat $(RIG_SEEDS) -etcd

fuzz: ### Go's fuzzer runs each fuzz target below FUZZ_DIRS for FUZZ_TIME
	@targets=$$(git grep --untracked -oE '^func Fuzz[A-Za-z0-9_]*' -- $(FUZZ_DIRS:%='%/*_test.go') | sed 's/func //'); \
	[ -n "$$targets" ] || { echo "no fuzz targets in $(FUZZ_DIRS)"; exit 1; }; \
	failed=; for target in $$targets; do \
		dir=$$(dirname $${target%:*}); name=$${target#*:}; echo "fuzz $$dir $$name"; \
		$(GO) test -C $$dir -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZ_TIME) . || failed="$$failed $$dir:$$name"; \
	done; [ -z "$$failed" ] || { echo "fuzz failed:$$failed"; exit 1; }

partitions: ### Network partitions cause no stale read and no lost write
	$(GO) test ./test/cluster -count=1 -run '^TestCluster_partitionRounds$$' -rounds $(PARTITION_ROUNDS)

heavy: ### Expensive requests on 200,000 keys cause no leader change
	$(GO) test ./test/cluster -count=1 -run '^TestCluster_heavyRequests$$' -heavybatches 48

recoveries: ### Recovery after two of three disks are destroyed under load
	$(GO) test ./test/cluster -count=1 -timeout 0 -parallel 2 -run '^TestRecover_twoOfThreeDisks$$' -recoveries $(RECOVERIES)

kills: interop-programs ### kill -9 during batches, commits, compaction and defragmentation loses nothing
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -v -run '^TestStages_killedInTheMiddle$$' -stagerounds $(KILL_ROUNDS)

trials: interop-programs ### Crashes, disk faults and kills, with conclave and with etcd
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -v -run '^(TestDiskRoot_|TestKill_|TestKube_)' \
		-etcd -diskcrashes 3 -diskhangs 2 -kills 10 -blackouts 2 -installcrashes 13

starts: ### Three, five and seven members start at once without actionable warnings
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -v -run '^TestForming_(atOnce|anyOrder)$$' -starts $(STARTS) -late 15s

follow: interop-programs ### Migration from a live etcd with 100,000 keys while processes are killed
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -v -run '^TestFollow_' -followkeys $(FOLLOW_KEYS) -followrounds $(FOLLOW_ROUNDS)

trust: ### Certificates, CAs, the secret and a host are replaced under load (an hour)
	$(GO) test ./test/trust -count=1 -timeout 0 -v -trusttime $(TRUST_TIME) -trustpause 10ms

logins: ### 10,000 pods log in with OIDC tokens, and a flood of bad tokens delays no member's renewal
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -v -run '^TestLogins_(manyPods|flood)$$' -pods 10000 -flood 200

lifecycle: ### Random sequences of operator actions, checked against a model
	$(GO) test ./test/lifecycle -count=1 -timeout 0 -v -run '^TestLifecycle$$' -sequences $(SEQUENCES) -min-runs $$(($(SEQUENCES) / 15))

autopilot: ### All scenarios in one process; then every host is replaced twice under load, with a real DNS server (root, seven minutes)
	$(GO) test ./test/autopilot -count=1 -timeout 0 -v -all
	.ci/install
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -parallel 5 -v -run '^TestFleetRoot_' -fleet

damage: ### Faults in every file of the data directory cause no wrong answer, and are repaired
	$(GO) test ./test/damage -count=1 -timeout 0 -v -faults $(FAULTS)

mutations: ### Tests catch every planted bug; BUGS=NAME selects patches of test/mutations/testdata
	$(GO) run ./test/mutations $(BUGS)

backups: $(TOOLS)/seaweedfs/bin/weed ### Weeks of backups in fake time, a real S3 server, and as root a full disk
	$(GO) test ./backup -count=1 -timeout 30m -v -weeks $(WEEKS) -seaweedfs $(abspath $<)
	$(GO) test ./internal/backup/shipper -count=1 -timeout 30m -long -skip '$(SHIPPER_SKIP)'
	$(GO) test ./internal/backup/branch -count=1 -v -run '^TestModel$$' -sequences $(BRANCH_SEQUENCES)

restores: $(TOOLS)/seaweedfs/bin/weed ### --restore-from with a real S3 server: lost writes, 100 target times, 1 GiB (needs 30 GiB of disk)
	$(GO) test ./internal/backup/restore -count=1 -timeout 0 -run '^TestDecide_simulation$$' -schedules $(SCHEDULES)
	$(GO) test ./test/restores -count=1 -timeout 0 -v -seaweedfs $(abspath $<) \
		-targets $(RESTORE_TARGETS) -faults $(RESTORE_FAULTS) -state-mib $(RESTORE_MIB) -changes $(RESTORE_CHANGES)

reverts: ### A revert of a million keys is interrupted and resumed
	$(GO) test ./internal/client/revert -count=1 -timeout 0 -v -run '^TestRevert_resumes$$' -keys $(REVERT_KEYS)

formats: interop-programs ### Every etcdctl command in every output format, and its load checks
	$(GO) test -tags interop ./cmd/conclave -count=1 -run '^(TestCommands_sameInEveryFormat|TestCheck_asEtcdctl)$$' -everyformat

##@ Tests with other programs

interop-programs: ## Build etcd, etcdctl, etcdutl and cfssl into bin/interop
	test/interop/build.sh

interop: $(call members,interop,interop-test) ## Test with other projects' programs; the default is T=interop-test

interop-test: interop-tagged kvdiff robustness-test h2spec faultfs release-test ### All tests with the tag interop, and the next five (Debian 12, root)

# This takes the longest. It has no prerequisites, so that make -j starts it first.
interop-tagged:
	$(MAKE) interop-programs
	.ci/install
	test/interop/debian-etcd.sh
	test/interop/node-client.sh
	$(GO) test $(TEST_FLAGS) -tags interop -vet=off -count=1 -timeout 20m -parallel $(INTEROP_PARALLEL) -run '^($(interop_tests))$$' -skip '$(INTEROP_SKIP)' $(INTEROP)

kvdiff: ### Package kv responds like etcd's store
	cd test/external/kvdiff && $(GO) test ./...

robustness-test: ### A few rounds under etcd's robustness validators, which must also reject falsified histories
	cd test/external/robustness && $(GO) test -count=1 ./...

h2spec: ### The gRPC server conforms to HTTP/2
	cd test/external/h2spec && $(CURDIR)/.ci/race ./...

faultfs: ### The fault-injecting file system works (root, /dev/fuse)
	cd test/external/faultfs && $(CURDIR)/.ci/race ./...

release-test: ### Release builds are reproducible
	cd deploy/release && $(GO) test ./...

acme: ### A member obtains its server certificate from step-ca
	STEP_CA=1 test/interop/build.sh
	$(GO) test -tags interop ./test/cluster -count=1 -v -run '^TestACME_stepCA$$'

certlint: ### Certificates pass zlint's RFC checks
	cd test/external/certlint && $(GO) test ./...

# On a busy machine, use fewer keys.
CONSOLE_KEYS ?= 1000000
console: ### The console in Chromium (installs chromium and libnss3-tools if missing)
	{ command -v chromium && command -v certutil; } >/dev/null || apt-get install -qq --no-install-recommends chromium libnss3-tools
	cd test/external/console && $(GO) test -count=1 -timeout 15m . -keys $(CONSOLE_KEYS)

patroni: ### Patroni fails over PostgreSQL after its watch is interrupted (Debian 12)
	.ci/install
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -v -run '^TestPatroni_failover$$' -patroni

kubernetes-storage: ### The storage tests of the Kubernetes API server (minutes to compile)
	cd test/kubernetes && $(GO) test -count=1 -v .

login: $(TOOLS)/kubernetes/bin/kube-apiserver interop-programs ### The recipes of docs/login.md, with kube-apiserver and npm's oidc-provider as issuers (needs curl, jq and openssl)
	test/interop/node-client.sh test/login/testdata oidc-provider
	$(GO) test ./test/login -count=1 -v -kubernetes $(abspath $(<D)) -node-modules $(CURDIR)/bin/oidc-provider/node_modules

chart-test: $(HELM) ### The Helm chart renders correctly with every pair of values
	cd test/external/deploy && KUBERNETES=$(abspath $(<D)) $(GO) test -count=1 -run '^(TestChart_|TestManifests_)' .

deploy-test: $(TOOLS)/kubernetes/bin/kube-apiserver ### The Kubernetes, container and firewall files in deploy (root)
	.ci/install runc umoci skopeo podman
	cd test/external/deploy && KUBERNETES=$(abspath $(<D)) $(GO) test -count=1 -timeout 30m ./...

packages: ### The packages on clean hosts, and their units under systemd (Debian 12)
	.ci/install debootstrap qemu-system-x86 cpio systemd-container
	$(GO) test -tags interop ./test/cluster -count=1 -timeout 0 -v -run '^TestPackageRoot$$' -packages

##@ Benchmarks

BENCH_ROUNDS ?= 5
# The loads that are measured with mutual TLS.
MTLS_LOADS ?= put-100,put-1000,get-1,get-1000

bench: $(call members,bench,throughput) ## Run benchmarks; the default is T=throughput

throughput: interop-programs build ### Request rates, mutual TLS and a million keys, compared with etcd (40 minutes)
	$(GO) run ./bench run -rounds $(BENCH_ROUNDS)
	$(GO) run ./bench run -rounds $(BENCH_ROUNDS) -mtls -loads $(MTLS_LOADS)
	$(GO) run ./bench run -rounds $(BENCH_ROUNDS) -mtls-only conclave -systems etcd,conclave -loads $(MTLS_LOADS)
	$(GO) run ./bench large -rounds $(BENCH_ROUNDS)

report: interop-programs ### The main loads in one run, as a table and two charts in bin/report
	$(GO) run ./bench report -rounds $(BENCH_ROUNDS) -out bin/report

whole-api: interop-programs ### Latency, CPU and disk writes of the whole API, compared with etcd (8 minutes)
	$(GO) run ./bench api -rounds $(BENCH_ROUNDS)

failover: interop-programs build ### Time without a leader, compared with etcd
	$(GO) run ./bench failover

bench-test: ### Test the benchmark's Kubernetes load through all of its phases, and every row of the API
	$(GO) test ./bench -count=1 -run '^TestCluster_smallLoad$$' -everyphase
	$(GO) run ./bench large -systems conclave -rounds 1 -duration 1s -keys 20000 -versions 2 -pods -compress
	$(GO) run ./bench api -systems conclave -rounds 1 -duration 1s -deferred 0

##@ CI and releases

race-build: ## Compile the tests of race and race-interop into the build cache
	$(GO) list $(RACE_FLAGS) -deps -test -export $(RACE) >/dev/null
	$(GO) list $(RACE_FLAGS) -tags interop -deps -test -export ./test/cluster ./cmd/conclave >/dev/null

interop-build: ## Compile the tests of interop into the build cache
	$(GO) list -tags interop -deps -test -export $(INTEROP) >/dev/null
	$(GO) list -C deploy/release -deps -test -export ./... >/dev/null
	$(GO) list -C test/external -deps -test -export ./kvdiff ./faultfs ./robustness/... >/dev/null
	$(GO) list -C test/external $(RACE_FLAGS) -deps -test -export ./h2spec ./faultfs >/dev/null

ci: ## Run .ci/run (30 minutes; Debian 12, root)
	.ci/run

grpc-go-all: GRPC_GO_SKIP =
grpc-go-all: grpc-go ## Run grpc-go with its slow tests

race-all: RACE_SLOW =
race-all: race ## Run race with its slow tests

lint-kubernetes: ## Run golangci-lint in test/kubernetes
	$(MAKE) lint MODULES=./test/kubernetes

# check_suites FLAGS runs the suites with the compiler flags of .ci/run, so that they share its build cache.
check_suites = .ci/run $(GO) build -o bin/releasecheck ./test/releasecheck && exec .ci/run bin/releasecheck $(1) -only '$(T)' $(suites)

release-check: ## Run every suite within two hours, or resume; T runs some again after a fix (Debian 12, root)
	@$(call check_suites)

full: ## The same, with every suite in its longest form (many hours)
	@$(call check_suites,-full)

release: ## Build archives, packages, images and checksums in dist; RELEASE_KEY=FILE signs them
	cd deploy/release && $(GO) run . $(if $(RELEASE_KEY),-key $(abspath $(RELEASE_KEY)))

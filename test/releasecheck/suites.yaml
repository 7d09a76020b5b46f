# Every suite of the project. `make NAME` runs one, and `make release-check` runs all that have a lane.
#
#   group  where make help lists the suite
#   run    a bash script. It starts at the top of the repository, and stops at the first error. TEST_LONG is set,
#          and go test is verbose and uses no cached result.
#   sizes  the script's variables and their defaults. Override one as in: make kills KILL_ROUNDS=5
#   check  how the release check runs the suite: its lane, its time limit, and smaller sizes. The suites of
#          a lane run one after the other. The lanes are:
#
#     first  alone, before the next three lanes start together
#     main   tests that depend on timing
#     waits  tests that mostly wait
#     low    builds, and tests that only compute; they run at a lower priority
#     ci     run by make interop in .ci/run, and therefore not repeated

- name: ci
  group: other
  about: All stages of .ci/run, with the tests that are too slow for CI (Debian 12, root)
  run: TEST_SLOW=1 .ci/run
  check: {lane: first, limit: 90m}

- name: interop-tagged
  group: interop
  about: All tests with the build tag interop (Debian 12, root)
  run: test/interop/run.sh
  check: {lane: ci, limit: 40m}

- name: kvdiff
  group: interop
  about: Package kv responds like etcd's store
  run: go test -C test/external/kvdiff ./...
  check: {lane: ci, limit: 10m}

- name: h2spec
  group: interop
  about: The gRPC server conforms to HTTP/2
  run: cd test/external/h2spec && ../../../.ci/race ./...
  check: {lane: ci, limit: 10m}

- name: faultfs
  group: interop
  about: The fault-injecting file system works (root, /dev/fuse)
  run: cd test/external/faultfs && ../../../.ci/race ./...
  check: {lane: ci, limit: 10m}

- name: release-test
  group: interop
  about: Release builds are reproducible, and can be published to a local registry
  run: |
    helm=$(.ci/tool helm)
    PATH="$helm:$PATH" go test -C deploy/release ./...
  check: {lane: ci, limit: 15m}

- name: acme
  group: interop
  about: A member obtains its server certificate from step-ca
  run: |
    STEP_CA=1 test/interop/build.sh
    go test -tags interop ./test/cluster -run '^TestACME_stepCA$'
  check: {lane: low, limit: 40m}

- name: alert-rules
  group: interop
  about: The alerts pass their unit tests with the promtool of Prometheus 3
  run: |
    go build -C test/promtool -tags remove_all_sd -o "$PWD/bin/promtool3" github.com/prometheus/prometheus/cmd/promtool
    bin/promtool3 test rules deploy/monitoring/*_test.yaml
  check: {lane: low, limit: 30m}

- name: certlint
  group: interop
  about: Certificates pass zlint's RFC checks
  run: go test -C test/external/certlint ./...
  check: {lane: low, limit: 15m}

- name: console
  group: interop
  about: The console in Chromium (installs chromium and libnss3-tools if missing)
  run: |
    { command -v chromium && command -v certutil; } >/dev/null || .ci/install chromium libnss3-tools
    go test -C test/external/console -timeout 15m . -keys $CONSOLE_KEYS
  sizes: {CONSOLE_KEYS: 1000000}
  check: {lane: main, limit: 20m, sizes: {CONSOLE_KEYS: 50000}}

- name: patroni
  group: interop
  about: Patroni fails over PostgreSQL after its watch is interrupted (Debian 12)
  run: |
    .ci/install
    go test -tags interop ./test/cluster -timeout 0 -run '^TestPatroni_failover$' -patroni
  check: {lane: waits, limit: 15m}

- name: programs
  group: interop
  about: Traefik, CoreDNS, Patroni, HAProxy, nginx and Java through renewals, a CA rotation and an expiry (Debian 12, root)
  run: |
    .ci/install nginx openjdk-17-jdk-headless
    programs=$(.ci/tool programs)
    go test ./test/programs -timeout 0 -programs "$programs" -lifetime $LIFETIME
  sizes: {LIFETIME: 1m}
  check: {lane: main, limit: 15m}

- name: chart-test
  group: interop
  about: The Helm chart renders correctly with every pair of values
  run: |
    helm=$(.ci/tool helm)
    KUBERNETES="$helm" go test -C test/external/deploy -run '^(TestChart_|TestManifests_)' .
  check: {lane: ci, limit: 20m}

- name: deploy-test
  group: interop
  about: An API server and a scheduler take the chart; kubeadm with several nodes; the firewall rules (root)
  run: |
    make interop-programs
    kubernetes=$(.ci/tool kubernetes)
    .ci/install runc umoci skopeo
    KUBERNETES="$kubernetes" go test -C test/external/deploy -timeout 30m ./...
  check: {lane: waits, limit: 30m}

- name: runtimes
  group: interop
  about: The images, Compose files, units and playbook on real Docker and systemd; RUN selects tests (root)
  run: |
    make interop-programs
    .ci/install runc mmdebstrap debian-archive-keyring skopeo podman
    .ci/tool seaweedfs
    go test -C test/external/runtimes -p 1 -timeout 50m -run "$RUN" ./hosts ./engines -args -runtimes
  sizes: {RUN: .}
  # Its containers get little CPU beside other suites, so it runs alone.
  check: {lane: first, limit: 60m}

- name: kubelet
  group: interop
  about: The chart and the replacement of kubeadm's etcd on a real Kubernetes node; RUN selects tests (root)
  run: |
    make interop-programs
    .ci/install runc mmdebstrap debian-archive-keyring
    go test -C test/external/runtimes/kubelet -timeout 35m -parallel 4 -run "$RUN" -skip '^TestLoad$' . -args -runtimes
  sizes: {RUN: .}
  # The node keeps two processors busy, so it runs alone.
  check: {lane: first, limit: 45m}

- name: kubelet-load
  group: interop
  about: On a real Kubernetes node, upgrades do not stall clients, and overload kills no pod with 512 MiB (root)
  run: |
    .ci/install runc mmdebstrap debian-archive-keyring
    go test -C test/external/runtimes/kubelet -timeout 30m -run '^TestLoad$' . -args -runtimes -upgrades $UPGRADES
  sizes: {UPGRADES: 5}
  # It measures how long clients wait, so it runs alone.
  check: {lane: first, limit: 40m}

- name: packages
  group: interop
  about: The packages on clean hosts, and their units under systemd (Debian 12)
  run: |
    .ci/install debootstrap qemu-system-x86 cpio systemd-container
    go test -tags interop ./test/cluster -timeout 0 -run '^TestPackageRoot$' -packages
  check: {lane: main, limit: 40m}

- name: arm64
  group: interop
  about: Under qemu-user, the arm64 binary forms a cluster, and opens a data directory from amd64 (Debian 12, amd64)
  run: |
    command -v qemu-aarch64 >/dev/null || .ci/install qemu-user
    # With the flags of make release, so that the packages are compiled only once.
    GOFLAGS= CGO_ENABLED=0 GOARCH=arm64 nice go build -trimpath -ldflags='-s -w' -o bin/arm64/conclave ./cmd/conclave
    go test ./test/arm64 -arm64 "$PWD/bin/arm64/conclave"
  check: {lane: waits, limit: 40m}

- name: robustness-test
  group: interop
  about: A few rounds under etcd's robustness validators, which must also reject falsified histories
  run: go test -C test/external/robustness ./...
  check: {lane: ci, limit: 10m}

- name: kubernetes-storage
  group: interop
  about: The storage tests of the Kubernetes API server (minutes to compile)
  run: go test -C test/kubernetes .
  check: {lane: low, limit: 40m}

- name: login
  group: interop
  about: The recipes of docs/login.md, with kube-apiserver and npm's oidc-provider as issuers (needs curl, jq and openssl)
  run: |
    make interop-programs
    kubernetes=$(.ci/tool kubernetes)
    test/interop/node-client.sh test/login/testdata oidc-provider
    go test ./test/login -kubernetes "$kubernetes" -node-modules "$PWD/bin/oidc-provider/node_modules"
  check: {lane: waits, limit: 15m}

- name: dns
  group: interop
  about: The README's cluster behind systemd-resolved and dnsmasq, and with failed name servers (Debian 12, root)
  run: |
    .ci/install bind9-dnsutils libsystemd-shared libdbus-1-3 nftables
    test/interop/debian-resolvers.sh
    go test -tags interop ./test/cluster -parallel 7 -run '^TestResolversRoot_' -resolvers "$PWD/bin/resolvers"
  check: {lane: waits, limit: 15m}

- name: etcd-settings
  group: interop
  about: etcd and conclave with each server and client setting on which they have differed
  run: |
    make interop-programs
    go test -tags interop ./cmd/conclave/settings -run '^TestDifferences_' -differences
  check: {lane: waits, limit: 15m}

- name: simulation
  group: soak
  about: Formation and autopilot, then consensus, under fault schedules in fake time (1,200 a minute on two cores)
  run: |
    go test ./member/autopilot -timeout 0 -run '^TestSimulation$' -schedules $SCHEDULES -first $FIRST
    go test ./raftstore -timeout 0 -run '^TestSimulation$' -schedules $SCHEDULES -first $FIRST
  sizes: {SCHEDULES: 100000, FIRST: 10000}
  check: {lane: low, limit: 20m, sizes: {SCHEDULES: 1000}}

- name: years
  group: soak
  about: Twelve years of the built-in CA, under schedules of events in fake time (25 a minute on two cores)
  run: go test ./pki -timeout 0 -run '^TestYears$' -schedules $SCHEDULES -first $FIRST
  sizes: {SCHEDULES: 1000, FIRST: 5}
  check: {lane: low, limit: 20m, sizes: {SCHEDULES: 60}}

- name: fuzz
  group: soak
  about: Go's fuzzer runs each fuzz target below FUZZ_DIRS for FUZZ_TIME
  run: test/fuzz.sh $FUZZ_TIME $FUZZ_DIRS
  sizes: {FUZZ_TIME: 1m, FUZZ_DIRS: .}
  check: {lane: low, limit: 90m, sizes: {FUZZ_TIME: 15s}}

- name: partitions
  group: soak
  about: Network partitions cause no stale read and no lost write
  run: go test ./test/cluster -run '^TestCluster_partitionRounds$' -rounds $PARTITION_ROUNDS
  sizes: {PARTITION_ROUNDS: 100}
  check: {lane: main, limit: 10m, sizes: {PARTITION_ROUNDS: 50}}

- name: heavy
  group: soak
  about: Expensive requests on 200,000 keys cause no leader change
  run: go test ./test/cluster -run '^TestCluster_heavyRequests$' -heavybatches 48
  check: {lane: main, limit: 10m}

- name: overload
  group: soak
  about: No mix of client loads takes down a member with 512 MiB and 1,024 descriptors; SYSTEM=etcd compares (15 minutes)
  run: |
    [ "$SYSTEM" != etcd ] || make interop-programs
    go test ./test/overload -timeout 0 -run '^TestOverload$' \
      -system $SYSTEM -seed $SEED -duration $DURATION -data-mb $DATA_MB -loads "$LOADS"
  sizes: {SYSTEM: conclave, SEED: 0, DURATION: 10m, DATA_MB: 300, LOADS: ""}
  # It keeps all processors busy, so it runs alone.
  check: {lane: first, limit: 30m}

- name: overload-short
  group: soak
  about: Every load of the overload suite, once
  run: go test ./test/overload -timeout 15m -run '^TestOverload$' -system conclave -seed $SEED
  sizes: {SEED: 1}
  check: {lane: ci, limit: 15m}

- name: fleets
  group: soak
  about: Members with 512 MiB serve 4,000 agents or JSON watches, also after a failover (memory cgroups)
  run: go test ./test/overload -timeout 15m -run '^TestFleet$' -system conclave -fleet $CLIENTS
  sizes: {CLIENTS: 4000}
  # Its reconnects keep all processors busy, so it runs alone.
  check: {lane: first, limit: 15m}

- name: side-jobs
  group: soak
  about: Full members with 512 MiB survive backups, checks, defragmentation and a rolling restart (memory cgroups)
  run: |
    for length in $KEY_LENGTHS; do
      go test ./test/overload -timeout 0 -run '^TestSideJobs$' -key-length $length
    done
  sizes: {KEY_LENGTHS: 40 400}
  # A scrub pauses nine times as long as it works, and takes too long beside other suites. So it runs alone.
  check: {lane: first, limit: 30m}

- name: conditions
  group: soak
  about: On slow disks and poor links, conclave is not clearly worse than etcd; ROWS selects rows (root, half an hour)
  run: |
    make interop-programs
    logs=${LOGS:+$(realpath -m "$LOGS")}
    go test ./test/slowhost -hosts
    go test ./test/conditions -timeout 0 -run '^TestConditions$' -parallel $ROWS_AT_ONCE \
      -rows "$ROWS" -seed $SEED -size $SIZE -logs "$logs"
  sizes: {ROWS: ".*", SEED: 1, SIZE: 12, ROWS_AT_ONCE: 1, LOGS: ""}
  # It measures how long clients wait, so it runs alone.
  check: {lane: first, limit: 30m, sizes: {SIZE: 4, ROWS_AT_ONCE: 2}}

- name: recoveries
  group: soak
  about: Recovery after two of three disks are destroyed under load
  run: go test ./test/cluster -timeout 0 -run '^TestRecover_twoOfThreeDisks$' -recoveries $RECOVERIES
  sizes: {RECOVERIES: 50}
  check: {lane: main, limit: 10m, sizes: {RECOVERIES: 15}}

- name: kills
  group: soak
  about: kill -9 during batches, commits, compaction and defragmentation loses nothing
  run: |
    make interop-programs
    go test -tags interop ./test/cluster -timeout 0 -run '^TestStages_killedInTheMiddle$' -stagerounds $KILL_ROUNDS
  sizes: {KILL_ROUNDS: 200}
  check: {lane: main, limit: 10m, sizes: {KILL_ROUNDS: 24}}

- name: trials
  group: soak
  about: Crashes, disk faults and kills, with conclave and with etcd
  run: |
    make interop-programs
    go test -tags interop ./test/cluster -timeout 0 -run '^(TestDiskRoot_|TestKill_|TestKube_)' \
      -etcd -diskcrashes 3 -diskhangs 2 -kills 10 -blackouts 2 -installcrashes 13
  check: {lane: main, limit: 15m}

- name: starts
  group: soak
  about: Three, five and seven members start at once without actionable warnings
  run: |
    make interop-programs
    go test -tags interop ./test/cluster -timeout 0 -run '^TestForming_(atOnce|anyOrder)$' -starts $STARTS -late 15s
  sizes: {STARTS: 100}
  check: {lane: main, limit: 10m, sizes: {STARTS: 5}}

- name: follow
  group: soak
  about: Migration from a live etcd with 100,000 keys while processes are killed
  run: |
    make interop-programs
    go test -tags interop ./test/cluster -timeout 0 -run '^TestFollow_' -followkeys $FOLLOW_KEYS -followrounds $FOLLOW_ROUNDS
  sizes: {FOLLOW_KEYS: 100000, FOLLOW_ROUNDS: 6}
  check: {lane: main, limit: 15m, sizes: {FOLLOW_KEYS: 20000, FOLLOW_ROUNDS: 3}}

- name: takeovers
  group: soak
  about: Busy clusters of etcd 3.4 and 3.7 are stopped or killed, and taken over without losing a write (Debian 12)
  run: |
    make interop-programs
    test/interop/debian-etcd.sh
    go test -tags interop ./test/takeovers -timeout 0 -parallel 4 \
      -seed $SEED -stopped $TAKEOVERS -killed $KILLED_TAKEOVERS -max-refusals $MAX_REFUSALS
  sizes: {SEED: 1, TAKEOVERS: 50, KILLED_TAKEOVERS: 10, MAX_REFUSALS: 2}
  check: {lane: main, limit: 20m}

- name: trust
  group: soak
  about: Certificates, CAs, the secret and a host are replaced under load (an hour of fake time)
  run: go test ./test/trust -timeout 0 -trusttime $TRUST_TIME -trustpause 10ms
  sizes: {TRUST_TIME: 1h}
  check: {lane: main, limit: 10m, sizes: {TRUST_TIME: 2m}}

- name: adoption
  group: soak
  about: Running clusters adopt the built-in CA, with real etcd, BIND and kube-apiserver, and under kills (root)
  run: |
    make interop-programs
    .ci/install
    kubernetes=$(.ci/tool kubernetes)
    go test ./test/adoption -timeout 0 -parallel 4 -all -kubernetes "$kubernetes"
  check: {lane: main, limit: 20m}

- name: undelete
  group: soak
  about: A namespace is reverted after random changes, under the real Kubernetes controllers, on conclave and on etcd
  run: |
    make interop-programs
    kubernetes=$(.ci/tool kubernetes)
    go test ./test/undelete -timeout 0 -kubernetes "$kubernetes" -first-seed $SEED -seeds $SEEDS -etcd-seeds $ETCD_SEEDS
  sizes: {SEED: 1, SEEDS: 30, ETCD_SEEDS: 5}
  check: {lane: main, limit: 30m}

- name: logins
  group: soak
  about: 10,000 pods log in with OIDC tokens, and a flood of bad tokens delays no member's renewal
  run: go test -tags interop ./test/cluster -timeout 0 -run '^TestLogins_(manyPods|flood)$' -pods 10000 -flood 200
  check: {lane: main, limit: 20m}

- name: lifecycle
  group: soak
  about: Random sequences of operator actions, checked against a model
  run: go test ./test/lifecycle -timeout 0 -run '^TestLifecycle$' -sequences $SEQUENCES
  sizes: {SEQUENCES: 300}
  check: {lane: main, limit: 15m, sizes: {SEQUENCES: 14}}

- name: autopilot
  group: soak
  about: All scenarios in one process; then every host is replaced twice under load, with a real DNS server (root, seven minutes)
  run: |
    go test ./test/autopilot -timeout 0 -all
    .ci/install
    go test -tags interop ./test/cluster -timeout 0 -parallel 5 -run '^TestFleetRoot_' -fleet
  check: {lane: waits, limit: 25m}

- name: damage
  group: soak
  about: Faults in every file of the data directory cause no wrong answer, and are repaired
  run: go test ./test/damage -timeout 0 -faults $FAULTS
  sizes: {FAULTS: 600}
  check: {lane: main, limit: 15m, sizes: {FAULTS: 50}}

- name: side-faults
  group: soak
  about: A member serves, stops and restarts despite faults in what its settings name; CELLS=TestRule/NAME selects cells (root)
  run: go test ./test/sidefaults -timeout 0 -parallel 16 -all -run "$CELLS"
  sizes: {CELLS: TestRule}
  check: {lane: main, limit: 25m}

- name: alerts
  group: soak
  about: With a real Prometheus, an alert fires for each fault and none for maintenance; SCENARIOS=TestAlerts/NAME selects some (root)
  run: |
    make interop-programs
    .ci/install nftables
    go mod download -C test/external
    go test ./test/alerts -run '^TestPrograms$' -build
    unshare --net --mount sh -ec 'ip link set lo up; exec "$@"' sh \
      go test ./test/alerts -timeout 20m -isolated -parallel 32 -run "$SCENARIOS"
  sizes: {SCENARIOS: TestAlerts}
  check: {lane: waits, limit: 25m}

- name: backups
  group: soak
  about: Weeks of backups in fake time, a real S3 server, and as root a full disk
  run: |
    seaweedfs=$(.ci/tool seaweedfs)
    go test ./backup -timeout 30m -weeks $WEEKS -seaweedfs "$seaweedfs/weed"
    go test ./backup/shipper -timeout 30m -long -skip "$SHIPPER_SKIP"
    go test ./backup/branch -run '^TestModel$' -sequences $BRANCH_SEQUENCES
  sizes: {WEEKS: 20, SHIPPER_SKIP: "", BRANCH_SEQUENCES: 10000}
  # CI runs the two slowest tests of the shipper on a small store.
  check:
    lane: low
    limit: 40m
    sizes: {WEEKS: 2, BRANCH_SEQUENCES: 2000, SHIPPER_SKIP: "mergedMeanwhile|mergesBacklog"}

- name: restores
  group: soak
  about: "--restore-from with a real S3 server: lost writes, 100 target times, 1 GiB (needs 30 GiB of disk)"
  run: |
    seaweedfs=$(.ci/tool seaweedfs)
    go test ./backup/restore -timeout 0 -run '^TestDecide_simulation$' -schedules $SCHEDULES
    go test ./test/restores -timeout 0 -seaweedfs "$seaweedfs/weed" \
      -targets $RESTORE_TARGETS -faults $RESTORE_FAULTS -state-mib $RESTORE_MIB -changes $RESTORE_CHANGES
  sizes: {SCHEDULES: 100000, RESTORE_TARGETS: 100, RESTORE_FAULTS: 12, RESTORE_MIB: 1024, RESTORE_CHANGES: 360000}
  check:
    lane: waits
    limit: 15m
    sizes: {SCHEDULES: 3000, RESTORE_TARGETS: 10, RESTORE_FAULTS: 3, RESTORE_MIB: 64, RESTORE_CHANGES: 10000}

- name: reverts
  group: soak
  about: A revert of a million keys is interrupted and resumed
  run: go test ./client/revert -timeout 0 -run '^TestRevert_resumes$' -keys $REVERT_KEYS
  sizes: {REVERT_KEYS: 1000000}
  check: {lane: low, limit: 15m, sizes: {REVERT_KEYS: 200000}}

- name: formats
  group: soak
  about: Every etcdctl command in every output format, and its load checks
  run: |
    make interop-programs
    go test -tags interop ./cmd/conclave -run '^(TestCommands_sameInEveryFormat|TestCheck_asEtcdctl)$' -everyformat
  check: {lane: waits, limit: 15m}

- name: robustness
  group: soak
  about: etcd's robustness validators and the other workloads, ROUNDS each, under every fault (root, /dev/fuse)
  run: go test -C test/external/robustness -timeout 0 -rounds $ROUNDS -at-once $ROUNDS_AT_ONCE
  sizes: {ROUNDS: 300, ROUNDS_AT_ONCE: 2}
  # One round for each fault.
  check: {lane: main, limit: 30m, sizes: {ROUNDS: 33, ROUNDS_AT_ONCE: 3}}

- name: robustness-control
  group: soak
  about: The same traffic and validators on etcd
  run: |
    make interop-programs
    go test -C test/external/robustness -timeout 0 -run '^TestHistory$' -rounds $CONTROL_ROUNDS -etcd "$PWD/bin/interop/etcd"
  sizes: {CONTROL_ROUNDS: 6}
  check: {lane: main, limit: 10m, sizes: {CONTROL_ROUNDS: 2}}

- name: rig
  group: soak
  about: Every fault of the robustness tests takes effect on 1, 3 and 5 members (root, /dev/fuse)
  run: |
    make interop-programs
    go test -C test/external/robustness/rig -timeout 0 -faults all -repeat $RIG_SEEDS -etcd
  sizes: {RIG_SEEDS: 3}
  check: {lane: main, limit: 15m, sizes: {RIG_SEEDS: 1}}

- name: mutations
  group: soak
  about: Tests catch every planted bug; BUGS=NAME selects patches of test/mutations/testdata
  run: go run ./test/mutations $BUGS
  sizes: {BUGS: ""}
  check: {lane: low, limit: 50m}

- name: throughput
  group: bench
  about: Request rates, mutual TLS and a million keys, compared with etcd (40 minutes)
  run: |
    make interop-programs build
    go run ./bench run -rounds $BENCH_ROUNDS
    go run ./bench run -rounds $BENCH_ROUNDS -mtls -loads $MTLS_LOADS
    go run ./bench run -rounds $BENCH_ROUNDS -mtls-only conclave -systems etcd,conclave -loads $MTLS_LOADS
    go run ./bench large -rounds $BENCH_ROUNDS
  sizes: {BENCH_ROUNDS: 5, MTLS_LOADS: "put-100,put-1000,get-1,get-1000"}

- name: recommended
  group: bench
  about: The recommended configuration in one run, as a table and two charts in bin/recommended (10 minutes)
  run: |
    make interop-programs build
    go run ./bench report -recommended -conclave bin/conclave -rounds $BENCH_ROUNDS -out bin/recommended
  sizes: {BENCH_ROUNDS: 5}

- name: report
  group: bench
  about: The main loads in one run, as a table and two charts in bin/report
  run: |
    make interop-programs
    go run ./bench report -rounds $BENCH_ROUNDS -out bin/report
  sizes: {BENCH_ROUNDS: 5}

- name: leases-and-lists
  group: bench
  about: Lease renewals and long lists, as a table in bin/leases-and-lists (10 minutes)
  run: |
    make interop-programs
    go run ./bench report -leases-and-lists -rounds $BENCH_ROUNDS -out bin/leases-and-lists
  sizes: {BENCH_ROUNDS: 5}

- name: forming
  group: bench
  about: Forming a cluster by each method, and the return of a wiped host, as a table in bin/forming (namespaces, 7 minutes)
  run: |
    make interop-programs build
    go run ./bench report -forming -conclave bin/conclave -rounds $BENCH_ROUNDS -out bin/forming
  sizes: {BENCH_ROUNDS: 5}

- name: whole-api
  group: bench
  about: Latency, CPU and disk writes of the whole API, compared with etcd (8 minutes)
  run: |
    make interop-programs
    go run ./bench api -rounds $BENCH_ROUNDS
  sizes: {BENCH_ROUNDS: 5}

- name: larger-than-memory
  group: bench
  about: An operator's tasks with 1 GB and 10 GB of data and little memory (root, 45 GB of free disk, 30 minutes)
  run: |
    make build
    large="go run ./bench large -systems conclave -conclave bin/conclave -members 1 -rounds 1 -duration 1s -value 4000 -quota 32"
    tasks=quiet,restart,status,doctor,console,install,compaction,defrag,scrub,revert,backup,restore
    $large -loads $tasks -keys $((KEYS / 10)) -memory $((MEMORY_MIB / 10 > 512 ? MEMORY_MIB / 10 : 512))
    $large -loads $tasks -keys $KEYS -memory $MEMORY_MIB
  sizes: {KEYS: 2700000, MEMORY_MIB: 2048}

- name: failover
  group: bench
  about: Time without a leader, compared with etcd
  run: |
    make interop-programs build
    go run ./bench failover

- name: capacity
  group: bench
  about: How many agents or JSON watches one member serves with 512 MiB and 1 GiB; SYSTEM=etcd compares (memory cgroups)
  run: |
    [ "$SYSTEM" != etcd ] || make interop-programs
    go test ./test/overload -timeout 0 -run '^TestCapacity$' -system $SYSTEM -fleet $MAX_CLIENTS
  sizes: {SYSTEM: conclave, MAX_CLIENTS: 15000}
  # Its clients keep all processors busy, so it runs alone.
  check: {lane: first, limit: 15m}

- name: bench-test
  group: bench
  about: Test the benchmark's Kubernetes load through all of its phases, and every row of the API
  run: |
    go test ./bench -run '^TestCluster_smallLoad$' -everyphase
    go run ./bench large -systems conclave -rounds 1 -duration 1s -keys 20000 -versions 2 -pods -compress
    go run ./bench large -systems conclave -rounds 1 -duration 1s -keys 20000 -members 1 -memory 512 -loads status,doctor,console,revert,backup,restore
    go run ./bench api -systems conclave -rounds 1 -duration 1s -deferred 0
    go run ./bench report -recommended -systems conclave -rounds 1 -out bin/bench-test
    go run ./bench report -forming -systems conclave -rounds 1 -rows srv,url-ca,wiped -out bin/bench-test
  check: {lane: main, limit: 15m}

- name: recording
  group: record
  about: docs/dev.svg, the terminal session in the README
  run: go test ./test/readme -run '^TestRecording$' -recording "$PWD/docs/dev.svg"

- name: screenshots
  group: record
  about: The screenshots of the console in docs/, after HISTORY of load for the charts
  run: |
    { command -v chromium && command -v certutil; } >/dev/null || .ci/install chromium libnss3-tools
    go test -C test/external/console -timeout 30m . -run '^TestPictures$' -pictures "$PWD/docs" -history $HISTORY
  sizes: {HISTORY: 15m}

- name: apiserver-requests
  group: record
  about: The requests of kube-apiserver that bench replays
  run: |
    kubernetes=$(.ci/tool kubernetes)
    go run ./bench record -kubernetes "$kubernetes"

- name: snapshots
  group: record
  about: Snapshots of etcd 3.4 to 3.7, and etcd's responses (Debian 12)
  run: |
    make interop-programs
    test/snapshots/build.sh
    go test -tags interop ./test/snapshots -run '^TestRecord_history$' -record

- name: fixtures
  group: record
  about: Data of each release that has no fixture yet (Linux; needs unshare, ip and strace)
  run: go test -tags interop ./test/fixtures -run '^TestRecord_releases$' -timeout 30m -record

- name: lint-kubernetes
  group: other
  about: Run golangci-lint in test/kubernetes
  run: make lint MODULES=test/kubernetes
  check: {lane: low, limit: 30m}

- name: vet-macos
  group: other
  about: The tests compile on macOS
  run: GOOS=darwin go vet ./...
  check: {lane: low, limit: 40m}

- name: actionlint
  group: other
  about: Check the GitHub workflows
  run: |
    "$(.ci/tool actionlint)/actionlint"
  check: {lane: low, limit: 10m}

- name: release
  group: other
  about: Build archives, packages, images, the chart and checksums in dist; RELEASE_KEY=FILE signs them
  run: |
    key=${RELEASE_KEY:+$(realpath "$RELEASE_KEY")}
    go run -C deploy/release . -registry "${RELEASE_REGISTRY-}" ${key:+-key "$key"}
  check: {lane: low, limit: 40m}

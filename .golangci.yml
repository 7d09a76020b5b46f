# Run by `make lint`, at the version pinned in .ci/tool. The import rules
# are in test/floorplan, as tests.
version: "2"

run:
  # Every file is in such a build: test/floorplan tests it.
  build-tags: [interop]

linters:
  default: none
  enable:
    - asciicheck
    - bidichk
    - bodyclose
    - copyloopvar
    - durationcheck
    - errcheck
    - errorlint
    - exptostd
    - govet
    - ineffassign
    - makezero
    - misspell
    - nilnesserr
    - nolintlint
    - reassign
    - revive
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usestdlibvars
    - usetesting
    - wastedassign
    - zerologlint
  settings:
    errcheck:
      # Closing what was only read, and printing to a terminal, cannot be
      # acted on.
      exclude-functions:
        - (io.ReadCloser).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - os.Remove
        # A connection that takes no deadline or option is broken, and the next
        # read or write says so.
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - (*net.TCPConn).SetNoDelay
        - (*net.TCPConn).SetKeepAlive
        - (*net.TCPConn).SetKeepAlivePeriod
        - (*google.golang.org/grpc.ClientConn).Close
        - (*go.etcd.io/etcd/client/v3.Client).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    staticcheck:
      # QF rewrites are taste; SA4016 objects to protobuf tags written as
      # number<<3 | type where the type is 0.
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF*, -SA4016]
    nolintlint:
      allow-unused: true
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-return
        - name: error-strings
        - name: error-naming
        - name: exported
          # A sentinel error's comment begins "ErrName: when it is returned".
          arguments: [disableChecksOnVariables]
        - name: increment-decrement
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: var-declaration
  exclusions:
    generated: strict
    rules:
      # What is closed or removed on the way out was read only, or is on an
      # error's path already; writers check their Close where it counts.
      - linters: [errcheck]
        source: 'defer .*\.(Close|Remove|RemoveAll)\('
      # A test's own clean-up fails nothing, and a helper may be more general
      # than its present callers; flags are misspelt on purpose.
      - path: _test\.go
        linters: [bodyclose, errcheck, misspell, unparam]
      # The wire form of raft's messages still carries these fields, and raft
      # still reads them from older members.
      - path: raftstore/transport
        linters: [staticcheck]
        text: SA1019
      # age deprecates X25519 in favor of post-quantum keys. Existing host, recovery
      # and backup keys are X25519, and released members accept no other host keys.
      - path: ^(backup|pki/vault)/
        linters: [staticcheck]
        text: 'SA1019: .*age\.(GenerateX25519Identity|ParseX25519Recipient|ParseRecipients) '

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

version: 2
updates:
  # test/external imports the main module, and must change with it, or make tidy-check fails.
  # The other nested modules pin the programs that the tests compare conclave with.
  - package-ecosystem: gomod
    directories: [/, /deploy/release, /test/external]
    schedule:
      interval: weekly
    commit-message:
      prefix: deps
    groups:
      go:
        patterns: ["*"]
    ignore:
      - dependency-name: github.com/conclave-kv/conclave

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    commit-message:
      prefix: ci
    groups:
      actions:
        patterns: ["*"]

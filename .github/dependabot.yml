version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: weekly
    groups:
      # The product relies on the internals of openraft and h2 (see ARCHITECTURE.md), so each is
      # reviewed on its own.
      openraft:
        patterns: ["openraft*"]
      compatible:
        patterns: ["*"]
        exclude-patterns: ["openraft*", h2]
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
  - package-ecosystem: npm
    directories: [/tests/browser, /tests/lint]
    schedule:
      interval: monthly
    groups:
      tools:
        patterns: ["*"]
  - package-ecosystem: pip
    directory: /tests/lint
    schedule:
      interval: monthly

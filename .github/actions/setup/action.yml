name: Set up
description: Adds to the Rust image the tools that the scripts in .ci do not install themselves
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt llvm-tools
        apt-get update -qq
        apt-get install -qq --yes --no-install-recommends python3-venv python3-pip
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none

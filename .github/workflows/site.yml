name: Site

# In the repository's settings, the source of GitHub Pages must be "GitHub Actions".
on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: site

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Cache the crates and the tools
        uses: actions/cache@v6
        with:
          path: |
            /usr/local/cargo/registry
            target/tools
          key: site-${{ hashFiles('Cargo.lock', '.ci/run', 'book/site') }}
      - name: Build the site, and test it in a browser
        run: bash .ci/run --turn site
      - uses: actions/upload-pages-artifact@v5
        with:
          path: book/book

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5

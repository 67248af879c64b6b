# One command each; everything they need they set up themselves. `make help` lists them.
SHELL := /bin/bash
PY := .venv/bin/python
STAMP := .venv/.ready
COMPILED := build/compiled/made-of.json
WORKERS ?= 3
SECONDS ?= 600
ENGINE ?= docker
VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
PYTHON := $(shell find src/pyetcd -name '*.py')
# Where Python may write no bytecode, each start would compile all sources anew, for half a second.
BYTECODE = $(PY) -m compileall -q src/pyetcd
NATIVE := $(shell find native/src -name '*.rs') native/Cargo.toml native/Cargo.lock

.PHONY: help run setup simulator interpreted test test-native test-pythons fuzz simulate simulate-coverage simulate-proof mutate lint tarball deb image test-packages wheel man bench bench-tarball proto kubernetes raft-vectors docs clean

help:  ## list the commands
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 20

run:  ## serve etcd on port 2379 (data in ./default.etcd), with an unoptimised build until `make setup` has run
	@scripts/setup --quick
	@.venv/bin/python scripts/compile.py --remove-stale
	@$(BYTECODE)
	exec .venv/bin/etcd $(ARGS)

setup: $(COMPILED)  ## leave a working .venv/bin/etcd, etcdctl, etcdutl
	@$(BYTECODE)

$(STAMP): requirements.lock pyproject.toml $(NATIVE)
	@scripts/setup

$(COMPILED): $(STAMP) $(PYTHON) scripts/compile.py
	@mkdir -p $(@D) && touch $(@D)/began
	@$(PY) scripts/compile.py
	@touch -r $(@D)/began $@  # what has changed meanwhile is newer

simulator: setup
	@$(PY) scripts/compile.py --simulator

interpreted: $(STAMP)  ## the same without compiled modules: nothing to wait for after an edit
	@$(PY) scripts/compile.py --remove

test: simulator  ## set up and pass the tests, WORKERS files at a time
	$(PY) tests/go_programs.py
	@# 5: none of these tests are among those asked for
	$(PY) -m pytest -n $(WORKERS) --dist loadfile -m "not alone" $(ARGS); many=$$?; \
	if [ $$many != 0 ] && [ $$many != 5 ]; then exit $$many; fi; \
	$(PY) -m pytest -m alone $(ARGS); alone=$$?; \
	if [ $$alone = 5 ]; then exit $$many; fi; exit $$alone

test-native: $(STAMP)  ## the unit tests of the native crate
	@# They embed Python, whose library need not lie where the system looks.
	export LD_LIBRARY_PATH=$$($(PY) -c 'import sysconfig; print(sysconfig.get_config_var("LIBDIR"))'); \
	cd native && PYO3_PYTHON=$(CURDIR)/$(PY) cargo test --quiet

test-pythons: $(STAMP)  ## the tests of the edges on each Python from 3.12 to 3.14 that is on PATH, or in ARGS
	scripts/test-pythons $(ARGS)

fuzz: SECONDS = 60
fuzz: $(STAMP)  ## run each fuzz target, in Python and in the crate, for SECONDS
	$(PY) tests/fuzz $(SECONDS)
	scripts/fuzz-native $(SECONDS)

simulate: SECONDS = 60
simulate: simulator  ## simulate clusters with faults in virtual time, SECONDS long
	$(PY) tests/simulator $(SECONDS) $(ARGS)

simulate-coverage: $(STAMP)  ## list the branches that random runs do not take in SECONDS
	$(PY) tests/simulator/coverage_report.py $(SECONDS) $(ARGS)

simulate-proof: simulator  ## put known defects into a copy of the code: the simulator must find each
	$(PY) tests/simulator/proof.py $(ARGS)

mutate: $(STAMP)  ## make small changes in a copy of the code, and list those that tests and seeds let pass
	$(PY) tests/mutation $(ARGS)

lint: $(STAMP)  ## ruff's checks and format, mypy --strict, rustfmt and clippy
	.venv/bin/ruff check src tests bench scripts
	.venv/bin/ruff format --check src tests bench scripts
	.venv/bin/mypy
	@scripts/lint-native

tarball:  ## build dist/pyetcd-VERSION-linux-amd64.tar.gz, which needs no Python to run (needs micromamba)
	@scripts/release/run

deb:  ## build the tarball and the package for Debian and Ubuntu in dist/
	@scripts/release/run --deb

image: tarball  ## build the container image pyetcd:VERSION (needs Docker, or ENGINE=podman)
	$(ENGINE) build -f packaging/container/Dockerfile -t pyetcd:$(VERSION) -t pyetcd .

test-packages: deb $(STAMP)  ## install and run tarball, package and image in chroots (needs root, debootstrap)
	$(PY) -m pytest tests/packaging/proof_*.py --timeout=900 $(ARGS)

wheel: setup  ## make the wheels in dist/, install each in a clean environment and serve with it
	@$(PY) scripts/wheel.py $(ARGS)

man: setup  ## write the man pages into dist/man
	@$(PY) scripts/man_pages.py dist/man

bench: setup  ## measure beside real etcd (needs Go); results in bench/results
	$(PY) -m bench $(ARGS)
	$(if $(ARGS),,$(PY) -m bench.clients)
	$(if $(ARGS),,$(MAKE) bench-tarball)

bench-tarball: setup tarball  ## only the last part: start, etcdctl and load of etcd, checkout and tarball
	$(PY) -m bench.tarball $(ARGS)

proto: setup  ## regenerate what the .proto files say
	$(PY) scripts/generate_proto.py

docs: $(STAMP)  ## build the documentation site into build/site
	NO_MKDOCS_2_WARNING=1 $(PY) -m mkdocs build --strict
	@echo 'built build/site; to read it: $(PY) -m http.server -d build/site'

kubernetes:  ## regenerate which fields Kubernetes' objects have (needs Go)
	cd scripts/kubernetes && go run . >../../src/pyetcd/decoding/kubernetes_tables.py

raft-vectors: setup  ## run etcd-raft's transcripts from $$RAFT_VECTORS
	$(PY) -m pytest tests/raft -k vectors $(ARGS)

clean:  ## remove what was built (never data directories)
	rm -rf .venv native/target .pytest_cache .mypy_cache .ruff_cache .hypothesis build
	find src -name '*.so' -delete
	find src tests bench -name __pycache__ -prune -exec rm -rf {} +

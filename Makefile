# Each command sets up what it needs. `make help` lists them.
SHELL := /bin/bash
PY := .venv/bin/python
STAMP := .venv/.ready
# Tests often wait for a member, so each core gets three workers, up to 16.
WORKERS ?= $(shell echo $$(($$(nproc) < 6 ? $$(nproc) * 3 : 16)))
SECONDS ?= 600
ENGINE ?= docker
ETCD_VERSION = $(shell sed -n 's/^SERVER_VERSION = "\(.*\)"/\1/p' src/pyetcd/base/runtime/version.py)
VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
# Where Python may write no bytecode, each start would compile all sources anew, for half a second.
BYTECODE = $(PY) -m compileall -q src/pyetcd
PYTEST = PYTHONDONTWRITEBYTECODE= $(PY) -m pytest -n $(WORKERS) --dist loadfile
PART = $(strip $(foreach word,$(ARGS),$(if $(findstring tests,$(word)),$(word))))
# These need no optimised crate. A package's own tests are in the folder of its name.
QUICK = $(patsubst src/pyetcd/%/,tests/%,$(wildcard src/pyetcd/*/)) tests/interface
BEYOND_QUICK = $(filter-out $(QUICK) $(QUICK:=/%) tests/test_%,$(patsubst $(CURDIR)/%,%,$(abspath $(PART))))
NATIVE := $(shell find native/src -name '*.rs') native/Cargo.toml native/Cargo.lock

.PHONY: help run setup packages compiled simulator current interpreted go-programs test test-all test-programs coverage test-native test-pythons test-arm64 test-vm fuzz simulate simulate-coverage simulate-proof compare etcd-faults crowd soak mutate lint release tarball deb image test-packages test-chart test-kubernetes test-etcd test-kubernetes-storage suites-proof wheel man bench plots proto kubernetes raft-vectors docs clean

help:
	@awk -F ':.*## ' '/^## / {print "\n" substr($$0, 4)} /^[a-z0-9-]+:.*## / {printf "  %-25s%s\n", $$1, $$2}' Makefile

## Build and run

run:  ## serve on port 2379 from ./default.etcd; slower until `make setup` has run
	@scripts/setup --quick
	@.venv/bin/python scripts/compile.py --remove-stale
	@$(BYTECODE)
	exec .venv/bin/etcd $(ARGS)

# The crate's last step and mypyc's first take one core each, so the two builds run side by side.
setup: packages  ## make the full-speed build of etcd, etcdctl and etcdutl in .venv/bin
	@$(MAKE) --no-print-directory --silent -j2 $(STAMP) compiled
	@$(BYTECODE)

$(STAMP): requirements.lock pyproject.toml $(NATIVE)
	@scripts/setup

packages:
	@scripts/setup --packages

compiled:
	@$(PY) scripts/compile.py

simulator: setup
	@$(PY) scripts/compile.py --simulator

# Compiles nothing, and keeps compiled modules only if no source has changed.
current: $(STAMP)
	@$(PY) scripts/compile.py --remove-stale
	@$(BYTECODE)

interpreted: $(STAMP)  ## remove the compiled modules, for a debugger or a profiler
	@$(PY) scripts/compile.py --remove

clean:  ## remove what was built (never data directories)
	rm -rf .venv native/target .pytest_cache .mypy_cache .ruff_cache .hypothesis build
	find src tests -name '*.so' -delete
	find src tests bench -name __pycache__ -prune -exec rm -rf {} +

## Test

test: $(if $(BEYOND_QUICK),current)  ## run the quick tests; ARGS=tests/raft runs any others
	@scripts/setup $(if $(PART),--tests,--quick-tests)
	@$(PY) scripts/compile.py --remove-stale
	@$(BYTECODE)
	@# The limit only ends a hang. Interpreted code on a busy machine needs a longer one than pyproject.toml's.
	@WAIVE="mypyc $(WAIVE)" $(PYTEST) --timeout=1200 $(if $(PART),,@tests/quick.txt) $(ARGS)

test-all: test-programs  ## run all tests, also beside Go etcd; WAIVE="go chromium" skips what you lack
	@$(PYTEST) $(ARGS)

test-programs: packages
	@$(MAKE) --no-print-directory --silent -j3 $(STAMP) compiled go-programs
	@$(MAKE) --no-print-directory simulator

go-programs:
	@$(PY) -m tests.go_programs

lint: $(STAMP)  ## check style, format and types with ruff, mypy, rustfmt and clippy
	.venv/bin/ruff check src tests bench examples scripts packaging
	.venv/bin/ruff format --check src tests bench examples scripts packaging
	.venv/bin/mypy
	.venv/bin/mypy packaging/helm/pyetcd/files/steward
	@scripts/lint-native

coverage: interpreted  ## list the lines and branches that the tests, or those in ARGS, miss
	@$(PY) -m coverage erase
	@WAIVE="mypyc $(WAIVE)" $(PY) -m coverage run -m pytest -n $(WORKERS) --dist loadfile $(ARGS); tests=$$?; \
	$(PY) -m coverage combine --quiet && $(PY) -m coverage report && $(PY) -m coverage html && exit $$tests

test-native: $(STAMP)  ## run the unit tests of the Rust crate
	cd native && ../scripts/with-libpython ../scripts/with-sccache cargo test --quiet

test-pythons: current  ## test what depends on the interpreter on Python 3.15, or those in ARGS
	scripts/test-pythons $(ARGS)

test-arm64: current  ## test storage and a member on emulated arm64 (see tests/README.md)
	scripts/test-arm64 $(ARGS)

test-vm: setup  ## test limits and lanes under an emulated kernel with cgroup v2 and eight CPUs (needs Go)
	$(PY) -m tests.go_programs crowd
	scripts/test-vm $(ARGS)

test-packages: deb current  ## test the tarball, systemd's units and the image (needs root)
	$(PY) -m pytest tests/packaging/proof_*.py --timeout=900 $(ARGS)

test-chart: tarball current  ## test the Helm chart and the steps for kubeadm on real nodes (needs root)
	@# The longest proof starts first, and loadgroup deals the others out one by one.
	$(PY) -m tests.chart.lab $(PY) -m pytest tests/chart/proof_nodes.py tests/chart/proof_*.py \
		-n 6 --dist loadgroup --timeout=1800 $(ARGS)

test-kubernetes: setup  ## test failures of members under an API server of Kubernetes 1.38 (needs Go)
	$(PY) -m tests.go_programs apiserver38
	$(PY) -m pytest tests/clusters/proof_kubernetes.py --timeout=900 $(ARGS)

test-etcd: setup  ## run etcd's own common, robustness and e2e tests (needs Go and root)
	$(PY) -m tests.suites etcd $(ARGS)

test-kubernetes-storage: setup  ## run Kubernetes' own tests of its storage (needs Go and root)
	$(PY) -m tests.suites kubernetes $(ARGS)

suites-proof: current  ## check that these two catch stale reads and dropped events
	$(PY) -m tests.suites.proof $(ARGS)

raft-vectors: current  ## replay etcd-raft's transcripts from RAFT_VECTORS (see tests/README.md)
	$(PY) -m pytest tests/raft -k vectors $(ARGS)

## Search for faults

fuzz: SECONDS = 60
fuzz: $(STAMP)  ## fuzz each parser for SECONDS (default 60)
	$(PY) -m tests.fuzz $(SECONDS)
	scripts/fuzz-native $(SECONDS)

simulate: SECONDS = 60
simulate: simulator  ## simulate clusters with faults for SECONDS (default 60)
	$(PY) -m tests.simulator $(SECONDS) $(ARGS)

simulate-coverage: $(STAMP)  ## simulate for SECONDS (default 600), and list the branches never taken
	$(PY) -m tests.simulator.coverage_report $(SECONDS) $(ARGS)

simulate-proof: simulator  ## check that the simulator finds known defects in a copy of the code
	$(PY) -m tests.simulator.proof $(ARGS)

compare: setup  ## compare with Go etcd what programs see of each fault (needs Go and root)
	$(PY) -m tests.comparison $(ARGS)

etcd-faults: setup  ## play each fault of docs/etcd-faults.md with Go etcd and with pyetcd (needs Go)
	$(PY) -m tests.comparison.cases $(ARGS)

crowd: setup  ## compare with Go etcd under random clients; ARGS="--seeds 1-200" (needs Go)
	$(PY) -m tests.crowd $(ARGS)

soak: SECONDS = 7200
soak: setup  ## run three real members under load and faults for SECONDS (default 7200; needs root)
	$(PY) -m tests.soak $(SECONDS) $(ARGS)

mutate: $(STAMP)  ## make small changes in a copy of the code, and list those that no test notices
	$(PY) -m tests.mutation $(ARGS)

## Package

release:  ## build all files of this version in dist/, and try each (needs micromamba)
	@scripts/release/run --pythons $(PYTHONS) $(ARGS)

tarball:  ## build only the tarball, which needs no Python to run
	@scripts/release/run tarball

deb:  ## build the tarball and the package for Debian and Ubuntu in dist/
	@scripts/release/run deb

# etcd-operator takes the version of etcd as the tag. podman's own format would drop the health check.
image: tarball  ## build the container image pyetcd:VERSION (needs Docker, or ENGINE=podman)
	BUILDAH_FORMAT=docker $(ENGINE) build -f packaging/container/Dockerfile -t pyetcd:$(VERSION) -t pyetcd:v$(ETCD_VERSION) -t pyetcd .

wheel:  ## build only the wheels; PYTHONS=3.14 compiles for one Python instead of all
	@scripts/release/run wheels --pythons $(PYTHONS) $(ARGS)

## Measure

# The pages of bench/results, each with its command. `make bench-latency` writes one of them.
BENCH_PAGES := headline current kubernetes outages latency quiet tarball mirror waits gets replicas arenas writes
BENCH_PAGES += survey large largest large-go large-go-short return return-go
BENCH_REQUESTS := put-1,put-256,get-256,txn-256,list-1000,watch-1000,cluster-put-1,cluster-put-64,cluster-get-64
BENCH_OTHERS := start,start-throttled,restart,cluster-restart,memory-fresh,memory,memory-watchers,defragment
BENCH_FAULTS := leader-kill,leader-cut,leader-freeze,leader-disk,follower-cut,follower-link,follower-disk
BENCH_FAULTS := $(BENCH_FAULTS),leader-slowdisk,follower-slowdisk,leader-stall,follower-stall,leader-starve,leader-loss
BENCH_OUT = bench/results/$*.md
bench-current: BENCH_OUT = bench/results
bench-current: BENCH = bench --rounds 3 --seconds 2 --keys 300000 --only $(BENCH_REQUESTS),$(BENCH_OTHERS)
bench-kubernetes: BENCH = bench.kubernetes --runs 3 --seconds 15 --attempts 1 --no-compaction --members 3 --cases quiet,lists,puts,watches
bench-outages: BENCH = bench.outages --rounds 3 --faults $(BENCH_FAULTS)
bench-latency: BENCH = bench.latency --rounds 3 --seconds 4
bench-quiet: BENCH = bench.quiet --rounds 3 --seconds 4
bench-tarball: BENCH = bench.tarball --rounds 3 --seconds 1.5
bench-headline: BENCH = bench.headline
bench-arenas: BENCH = bench.arenas
bench-writes: BENCH = bench.large_writes
bench-survey: BENCH = bench.survey
BENCH_STORES := bench.large_stores --cloud-volume
BENCH_STEPS := steady,snapshot,restart,replace,compact,kill-leader,defragment
BENCH_UPKEEP := --catchup-entries 100000 --step-seconds 900
bench-large: BENCH = $(BENCH_STORES) --servers pyetcd --megabytes 8192 --memory-megabytes 2048 $(BENCH_UPKEEP) --steps read,$(BENCH_STEPS)
bench-largest: BENCH = $(BENCH_STORES) --servers pyetcd --members 1 --megabytes 24576 --memory-megabytes 2048 --steps read,steady
bench-large-go: BENCH = $(BENCH_STORES) --megabytes 4096 --memory-megabytes 7168 $(BENCH_UPKEEP) --steps read,$(BENCH_STEPS)
bench-large-go-short: BENCH = $(BENCH_STORES) --servers go --megabytes 8192 --memory-megabytes 2048 --step-seconds 180 --steps steady
bench-return: BENCH = $(BENCH_STORES) --servers pyetcd --megabytes 8192 --memory-megabytes 2048 --step-seconds 900 --steps return
bench-return-go: BENCH = $(BENCH_STORES) --megabytes 4096 --memory-megabytes 7168 --step-seconds 900 --steps return,compact
bench-mirror: BENCH = bench.mirror
bench-gets: BENCH = bench.consistent_gets
bench-replicas: BENCH = bench.replicas --rounds 3 --seconds 6
bench-waits: BENCH = bench.waits --rounds 3 --values large

bench: setup  ## measure beside Go etcd (needs Go, micromamba and root); ARGS="--only put-64"
	$(if $(ARGS),$(PY) -m bench $(ARGS),$(MAKE) -j1 --keep-going $(BENCH_PAGES:%=bench-%) plots)

bench-tarball: tarball
$(BENCH_PAGES:%=bench-%): bench-%: setup
	$(PY) -m $(BENCH) --out $(BENCH_OUT) $(ARGS)

plots: $(STAMP)  ## draw docs/assets/plots from bench/results, without measuring
	$(PY) -m bench.plot $(ARGS)

## Generate

man: current  ## write the man pages into dist/man
	@$(PY) scripts/man_pages.py dist/man

proto: current  ## regenerate the protobuf modules from the .proto files
	$(PY) scripts/generate_proto.py

docs: PY := $(if $(wildcard $(STAMP)),$(PY),build/docs-venv/bin/python)
docs:  ## build the documentation site into build/site; compiles nothing
	@[ -e $(STAMP) ] || scripts/setup --docs
	rm -rf build/site
	$(PY) scripts/build_site.py build/site
	@echo 'built build/site; to read it: $(PY) -m http.server -d build/site'

kubernetes:  ## regenerate the tables that decode Kubernetes' objects (needs Go)
	cd scripts/kubernetes && go run . >../../src/pyetcd/proto/decoding/kubernetes_tables.py

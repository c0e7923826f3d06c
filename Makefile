# make run     a whole cluster in one process, data in ./.data (DATA=DIR for another folder)
# make quick   lint and short unit tests; needs no root, apt or network
# make test    what CI runs; installs the tools it needs by apt
# make help    the rest

GO         ?= go
VERSION    ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
PREFIX     ?= /usr/local
DATA       ?= .data
SEEDS      ?= 20
FUZZTIME   ?= 10s
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOTESTSUM  ?= gotest.tools/gotestsum@v1.13.0
NFPM       ?= v2.48.0
PACKAGES   ?= bin
PROGRAM    := bin/pstorage

export CGO_ENABLED ?= 0
# With the same flags, the program, the tests and the linters share their compiled packages.
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

PRODUCT = $$($(GO) list ./... | grep -v /itest)
# In Go 1.26, the race detector crashes when two processors fire timers of one synctest bubble at
# once, since they share its context. With one processor it still sees unsynchronized accesses.
RACE = -race -short -cpu 1 -parallel 4

LDFLAGS = -s -w -X main.version=$(VERSION)
# The program installs its own files. One that is built for another processor cannot run here.
INSTALL_FILES = $(if $(GOARCH),GOARCH= $(GO) run -trimpath -ldflags '$(LDFLAGS)' .,$(PROGRAM)) install-files
RELOAD = if [ -z "$(DESTDIR)" ] && [ -d /run/systemd/system ] && [ $$(id -u) = 0 ]; then systemctl daemon-reload; fi

.PHONY: help build run quick test race fuzz sim sim-bugs model bench judge interop lint proto install uninstall packages clean

help:
	@sed -n '/^##/s/^## //p' Makefile

## build      bin/pstorage
build:
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(PROGRAM) .

## run        start a whole cluster: pstorage up --data $(DATA) (ARGS= for more flags)
run: build
	$(PROGRAM) up --data $(DATA) $(ARGS)

## quick      lint and short unit tests, without root, apt or network
quick:
	@GOPROXY=file://$$($(GO) env GOMODCACHE)/cache/download GOSUMDB=off $(MAKE) -s .cache/staticcheck 2>/dev/null || \
		echo "staticcheck is skipped: make lint downloads it"
	@itest/run-lint $$(ls .cache/staticcheck 2>/dev/null) & lint=$$!; \
		out=$$($(GO) test -short -vet=off -p 4 $(PRODUCT) 2>&1); unit=$$?; \
		echo "$$out" | grep -v '^ok \|no test files'; wait $$lint && [ $$unit = 0 ] && echo "lint and unit tests passed"

## test       lint, unit tests, the race detector, the simulator, tests with real clients and processes
test:
	itest/run-tests '$(RACE)'

## race       unit tests with the race detector (needs a C compiler)
race:
	CGO_ENABLED=1 $(GO) test $(RACE) $(PRODUCT)

## fuzz       every fuzz target for FUZZTIME (10s)
fuzz:
	itest/run-fuzz $(FUZZTIME)

## sim        the tests that play failures through, SEEDS (20) seeds each
sim:
	itest/run-sim $(SEEDS)

## model      every interleaving of the rules that keep data safe, in larger bounds than the tests' (MODEL= for flags: see docs/internals/model.md)
model:
	$(GO) run ./itest/model $(or $(MODEL),-larger)

## sim-bugs   each rule left out of the real code in turn: the simulator must notice (BUG=RULE for one)
sim-bugs:
	$(GO) test -tags plantedbugs -count=1 -v -run 'TestEachRuleLeftOutIsNoticed/$(if $(BUG),^$(BUG)$$)' ./itest/sim

## bench      speed, side by side with peers (BENCH= for flags: see go run ./itest/bench -h)
bench: build
	$(GO) run ./itest/bench $(value BENCH)

## judge      the long acceptance runs: real clients, faults, power cuts, conformance, guest (JUDGE= for flags)
judge: build
	$(GO) run ./itest/acceptance $(value JUDGE)

## interop    gotgt and go-nbd as clients and peers, in a module of their own (INTEROP= for flags: -bench . measures)
interop:
	cd itest/interop && $(GO) test -count=1 $(value INTEROP) .

## lint       gofmt, go vet, directions of imports, sizes, staticcheck
lint: .cache/staticcheck
	itest/run-lint $<

.cache/staticcheck:
	GOARCH= GOBIN="$(abspath $(@D))" $(GO) install $(STATICCHECK)

.cache/gotestsum:
	GOARCH= GOBIN="$(abspath $(@D))" $(GO) install $(GOTESTSUM)

## proto      the generated code of *.proto (needs protoc, protoc-gen-go, protoc-gen-go-grpc)
proto:
	for f in $$(git ls-files '*.proto'); do protoc --go_out=. --go_opt=module=pstorage --go-grpc_out=. --go-grpc_opt=module=pstorage $$f || exit 1; done

## install    the program, its other names, units, manual and completions, below DESTDIR and PREFIX; what is missing in /etc/pstorage
install: build
	install -D $(PROGRAM) "$(DESTDIR)$(PREFIX)/bin/pstorage"
	$(INSTALL_FILES) --destdir "$(DESTDIR)" --prefix "$(PREFIX)"
	$(INSTALL_FILES) --destdir "$(DESTDIR)" --configure
	$(RELOAD)

## uninstall  what install has put there, but /etc/pstorage; it stops no daemon
uninstall: build
	$(INSTALL_FILES) --destdir "$(DESTDIR)" --prefix "$(PREFIX)" --remove
	rm -f "$(DESTDIR)$(PREFIX)/bin/pstorage"
	$(RELOAD)

## packages   a deb and an rpm in PACKAGES (bin), for GOARCH; VERSION=1.2.0 names them
packages: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)
packages: build .cache/nfpm-$(NFPM)/nfpm
	tree=$$(mktemp -d) && trap 'rm -rf "$$tree"' EXIT && umask 022 && \
	install -D $(PROGRAM) "$$tree/usr/bin/pstorage" && \
	$(INSTALL_FILES) --destdir "$$tree" --prefix /usr --helpers /usr/sbin && \
	cli/packaging/scripts/build .cache/nfpm-$(NFPM)/nfpm '$(VERSION)' $$($(GO) env GOARCH) "$$tree" "$(PACKAGES)"

# nfpm is a tool: go.mod does not know of it.
.cache/nfpm-$(NFPM)/nfpm:
	GOARCH= GOBIN="$(abspath $(@D))" $(GO) install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM)

## clean      what was built
clean:
	rm -rf bin .cache

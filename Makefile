# Ottla for C: `make install PREFIX=/usr/local` puts the client and the embedded broker where C compilers, pkg-config and CMake find it (Linux).
PREFIX ?= /usr/local
# The installed files name the prefix, and are read in other directories.
override PREFIX := $(abspath $(patsubst ~/%,$(HOME)/%,$(PREFIX)))
DESTDIR ?=
# With this flag from pkg-config, a program finds the shared library. The loader knows /usr.
RPATH_FLAG := -Wl,-rpath,$${libdir}
RPATH ?= $(if $(filter /usr,$(PREFIX)),,$(RPATH_FLAG))
CARGO ?= cargo
# The Cargo profile: `release`, `prebuilt` or `dev`.
PROFILE ?= release
# More for cargo to build with it, so that what they share is built once: `--package NAME`.
ALSO ?=
# Where `make dotnet` writes the NuGet package.
NUGET ?= $(or $(CARGO_TARGET_DIR),target)/nuget

VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
TARGET := $(or $(CARGO_TARGET_DIR),target)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
TO := $(DESTDIR)$(PREFIX)

.PHONY: all install dotnet

all:
	$(CARGO) build --locked --package ottla-c $(ALSO) --profile $(PROFILE)

install: all
	install -d $(TO)/include $(TO)/lib/pkgconfig $(TO)/lib/cmake/ottla
	install -m 644 include/ottla.h include/ottla.hpp $(TO)/include
	install -m 755 $(TARGET)/libottla_c.so $(TO)/lib/libottla.so.$(VERSION)
	ln -sf libottla.so.$(VERSION) $(TO)/lib/libottla.so.0
	ln -sf libottla.so.0 $(TO)/lib/libottla.so
	install -m 644 $(TARGET)/libottla_c.a $(TO)/lib/libottla.a
	sed 's|@PREFIX@|$(PREFIX)|; s|@VERSION@|$(VERSION)|; s|@RPATH@|$(RPATH)|' bindings/c/ottla.pc.in > $(TO)/lib/pkgconfig/ottla.pc
	install -m 644 bindings/c/ottlaConfig.cmake $(TO)/lib/cmake/ottla
	sed 's|@VERSION@|$(VERSION)|' bindings/c/ottlaConfigVersion.cmake.in > $(TO)/lib/cmake/ottla/ottlaConfigVersion.cmake

# The library depends on no packages, so a local --source keeps the build offline.
dotnet: all
	install -d $(NUGET)
	dotnet pack bindings/dotnet/Ottla --disable-build-servers --source $(abspath $(NUGET)) --output $(NUGET) \
		--artifacts-path $(abspath $(TARGET))/dotnet -p:Version=$(VERSION) -p:NativeLibrary=$(abspath $(TARGET))/libottla_c.so

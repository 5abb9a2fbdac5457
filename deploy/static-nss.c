/* Linked into the static binary by scripts/release.
 *
 * A static glibc still loads the modules that the host's /etc/nsswitch.conf names, such as mdns or
 * systemd-resolved. They belong to the host's glibc, and can crash a program that contains another
 * version. This restricts lookups to the sources that are built into glibc 2.34 and later.
 */
#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#error "the static binary needs glibc 2.34 or later to resolve names; build it on a newer system"
#endif

__attribute__((constructor)) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}

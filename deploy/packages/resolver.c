/* Linked into the static binaries: resolve host names with /etc/hosts and DNS only, which are built into glibc 2.34 and later.
 *
 * Otherwise glibc loads the modules that /etc/nsswitch.conf names, such as `myhostname` or `resolve`. They belong to the machine's
 * own glibc, and a static program crashes in them if the versions differ. */
#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#error "build releases with glibc 2.34 or later"
#endif

__attribute__((constructor)) static void use_built_in_resolvers(void) { __nss_configure_lookup("hosts", "files dns"); }

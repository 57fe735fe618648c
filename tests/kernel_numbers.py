"""What h9s spells out itself of the interfaces of Linux and its C library, with the names that C has for it.

The area `arm64` compares all of it with the headers for arm64 and for x86-64. A unit test reports what is
missing here.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

#: The C that declares all names below.
DECLARATIONS = """\
#define _GNU_SOURCE
#include <elf.h>
#include <fcntl.h>
#include <malloc.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <netinet/in.h>
#include <netinet/ip_icmp.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <linux/capability.h>
#include <linux/errqueue.h>
#include <linux/fs.h>
#include <linux/genetlink.h>
#include <linux/if.h>
#include <linux/if_ether.h>
#include <linux/inet_diag.h>
#include <linux/landlock.h>
#include <linux/loop.h>
#include <linux/magic.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_conntrack_common.h>
#include <linux/netfilter/nf_nat.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <linux/veth.h>
#include <sys/mount.h>

struct netfilter_message { struct nlmsghdr header; struct nfgenmsg netfilter; };
struct error_message { struct nlmsghdr header; struct nlmsgerr error; };
struct icmp_error { struct sock_extended_err error; struct sockaddr_in sender; };
struct address_request { char name[IFNAMSIZ]; struct sockaddr_in address; };
#define GROUP(number) (1 << (number - 1))
"""

#: For each module below `h9s`: its constants, each as NAME or as NAME=EXPRESSION, with the expression in C.
#: If there is none, C has the same name, without the leading underscore.
CONSTANTS: Mapping[str, str] = {
    "files.in_memory": "_MFD_CLOEXEC",
    "files.staging": """_FICLONE
        _WRITE_AND_WAIT=SYNC_FILE_RANGE_WAIT_BEFORE|SYNC_FILE_RANGE_WRITE|SYNC_FILE_RANGE_WAIT_AFTER""",
    "kubelet.docker.pause_image": "_HEADER_SIZE=sizeof(Elf64_Ehdr) _PROGRAM_HEADER_SIZE=sizeof(Elf64_Phdr)",
    "kubelet.kernel.linux_mounts": """_MS_NOSUID _MS_NODEV _MS_REMOUNT _MS_BIND _MS_SHARED _MNT_DETACH
        CAP_NET_ADMIN CAP_SYS_ADMIN""",
    "kubelet.network.probe_endpoint": """_IP_RECVERR _SO_RCVBUFFORCE _UNREACHABLE=ICMP_DEST_UNREACH
        _NO_HOST=ICMP_HOST_UNREACH""",
    "kubelet.network.probe_line": "IP_MTU",
    "kubelet.process.mount_namespace": """CLONE_FS CLONE_NEWNS MS_RDONLY MS_REMOUNT MS_BIND MS_REC
        MS_PRIVATE KEPT_FLAGS=MS_NOSUID|MS_NODEV|MS_NOEXEC KEPT_FLAGS=ST_NOSUID|ST_NODEV|ST_NOEXEC""",
    "kubelet.process.shim": "PR_SET_PDEATHSIG PR_SET_CHILD_SUBREAPER SYS_PIDFD_OPEN=SYS_pidfd_open",
    "kubelet.replication.files": """_FS_IOC_SETFLAGS _FS_IOC_GETFLAGS _FS_SYNC_FL _FS_NOCOW_FL
        _EXT4_MAGIC=EXT4_SUPER_MAGIC""",
    "kubelet.replication.initialization": "_LOOP_SET_DIRECT_IO _MADV_POPULATE_WRITE",
    "kubelet.volume_snapshots.store": "_AT_FDCWD _RENAME_EXCHANGE",
    "machine.checks.kernel": "_CLONE_NEWNET",
    "machine.supervisor.supervisor": "_PR_SET_PDEATHSIG",
    "machine_parts.forking": "_PR_SET_NAME",
    "machine_parts.images.busybox": "_PT_INTERP",
    "network.conntrack": """_GET=NFNL_SUBSYS_CTNETLINK<<8|IPCTNL_MSG_CT_GET
        _DELETE=NFNL_SUBSYS_CTNETLINK<<8|IPCTNL_MSG_CT_DELETE _TUPLE_ORIGINAL=CTA_TUPLE_ORIG
        _TUPLE_REPLY=CTA_TUPLE_REPLY _STATUS=CTA_STATUS _FILTER=CTA_FILTER _STATUS_MASK=CTA_STATUS_MASK
        _SEEN_REPLY=IPS_SEEN_REPLY _TUPLE_IP=CTA_TUPLE_IP _TUPLE_PROTO=CTA_TUPLE_PROTO
        _IP_SOURCE=CTA_IP_V4_SRC _IP_DESTINATION=CTA_IP_V4_DST _PROTO_NUMBER=CTA_PROTO_NUM
        _PROTO_SOURCE=CTA_PROTO_SRC_PORT _PROTO_DESTINATION=CTA_PROTO_DST_PORT
        _FILTER_ORIGINAL=CTA_FILTER_ORIG_FLAGS""",
    "network.namespaces": "_CLONE_NEWNET",
    "network.netlink": """NETLINK_NETFILTER REQUEST=NLM_F_REQUEST ACK=NLM_F_ACK DUMP=NLM_F_DUMP
        NESTED=NLA_F_NESTED _ERROR=NLMSG_ERROR _DONE=NLMSG_DONE _TYPE_MASK=(__u16)NLA_TYPE_MASK
        NEW_LINK=RTM_NEWLINK GET_LINK=RTM_GETLINK SET_LINK=RTM_SETLINK NEW_ADDRESS=RTM_NEWADDR
        NEW_ROUTE=RTM_NEWROUTE NEW_NEIGHBOUR=RTM_NEWNEIGH CREATE=NLM_F_CREATE|NLM_F_EXCL
        CREATE_OR_REPLACE=NLM_F_CREATE|NLM_F_REPLACE UP=IFF_UP _NETLINK_ROUTE _NETLINK_GENERIC
        _CONTROLLER=GENL_ID_CTRL _GET_FAMILY=CTRL_CMD_GETFAMILY _FAMILY_NAME=CTRL_ATTR_FAMILY_NAME""",
    "network.netlink_watch": """_NETFILTER_FAMILY=NETLINK_NETFILTER
        _ROUTE_GROUPS=RTMGRP_LINK|RTMGRP_NEIGH|RTMGRP_IPV4_IFADDR|RTMGRP_IPV4_ROUTE|RTMGRP_IPV4_RULE
        _NFTABLES_GROUP=GROUP(NFNLGRP_NFTABLES) _NEW_LINK=RTM_NEWLINK _DELETE_LINK=RTM_DELLINK
        _NEW_ADDRESS=RTM_NEWADDR _DELETE_ADDRESS=RTM_DELADDR _NEW_ROUTE=RTM_NEWROUTE
        _DELETE_ROUTE=RTM_DELROUTE _MAIN_TABLE=RT_TABLE_MAIN _BY_KERNEL=RTPROT_KERNEL
        _DELETE_NEIGHBOUR=RTM_DELNEIGH _DELETE_RULE=RTM_DELRULE _IFF_UP _PERMANENT=IFA_F_PERMANENT
        _NFTABLES=NFNL_SUBSYS_NFTABLES _DELETIONS=NFT_MSG_DELTABLE,NFT_MSG_DELCHAIN,NFT_MSG_DELRULE""",
    "network.nftables_batch": """_SUBSYSTEM=NFNL_SUBSYS_NFTABLES _BEGIN=NFNL_MSG_BATCH_BEGIN
        _END=NFNL_MSG_BATCH_END _NEW_CHAIN=NFT_MSG_NEWCHAIN _DELETE_CHAIN=NFT_MSG_DELCHAIN
        _NEW_RULE=NFT_MSG_NEWRULE _DELETE_RULE=NFT_MSG_DELRULE _NEW_SET=NFT_MSG_NEWSET
        _NEW_ELEMENTS=NFT_MSG_NEWSETELEM _DELETE_ELEMENTS=NFT_MSG_DELSETELEM _CREATE=NLM_F_CREATE
        _APPEND=NLM_F_APPEND _ERROR=NLMSG_ERROR _GOTO=NFT_GOTO _JUMP=NFT_JUMP _DROP=NF_DROP _SO_SNDBUFFORCE
        _ANONYMOUS_FLAGS=NFT_SET_ANONYMOUS|NFT_SET_CONSTANT|NFT_SET_MAP _TABLE_NAME=NFTA_TABLE_NAME
        _CHAIN_NAME=NFTA_CHAIN_NAME _RULE_CHAIN=NFTA_RULE_CHAIN _RULE_EXPRESSIONS=NFTA_RULE_EXPRESSIONS
        _LIST_ELEM=NFTA_LIST_ELEM _EXPR_NAME=NFTA_EXPR_NAME _EXPR_DATA=NFTA_EXPR_DATA
        _DATA_VALUE=NFTA_DATA_VALUE _DATA_VERDICT=NFTA_DATA_VERDICT _VERDICT_CODE=NFTA_VERDICT_CODE
        _VERDICT_CHAIN=NFTA_VERDICT_CHAIN _SET_NAME=NFTA_SET_NAME _SET_FLAGS=NFTA_SET_FLAGS
        _SET_KEY_TYPE=NFTA_SET_KEY_TYPE _SET_KEY_LEN=NFTA_SET_KEY_LEN _SET_DATA_TYPE=NFTA_SET_DATA_TYPE
        _SET_DATA_LEN=NFTA_SET_DATA_LEN _SET_DESC=NFTA_SET_DESC _SET_ID=NFTA_SET_ID
        _SET_USERDATA=NFTA_SET_USERDATA _SET_DESC_SIZE=NFTA_SET_DESC_SIZE _SET_ELEM_KEY=NFTA_SET_ELEM_KEY
        _SET_ELEM_DATA=NFTA_SET_ELEM_DATA _SET_ELEM_LIST_ELEMENTS=NFTA_SET_ELEM_LIST_ELEMENTS
        _SET_ELEM_LIST_SET_ID=NFTA_SET_ELEM_LIST_SET_ID _META_DREG=NFTA_META_DREG _META_KEY=NFTA_META_KEY
        _CMP_SREG=NFTA_CMP_SREG _CMP_OP=NFTA_CMP_OP _CMP_DATA=NFTA_CMP_DATA _NG_DREG=NFTA_NG_DREG
        _NG_MODULUS=NFTA_NG_MODULUS _NG_TYPE=NFTA_NG_TYPE _NG_OFFSET=NFTA_NG_OFFSET
        _LOOKUP_SET=NFTA_LOOKUP_SET _LOOKUP_SREG=NFTA_LOOKUP_SREG _LOOKUP_DREG=NFTA_LOOKUP_DREG
        _LOOKUP_SET_ID=NFTA_LOOKUP_SET_ID _IMMEDIATE_DREG=NFTA_IMMEDIATE_DREG
        _IMMEDIATE_DATA=NFTA_IMMEDIATE_DATA _NAT_TYPE=NFTA_NAT_TYPE _NAT_FAMILY=NFTA_NAT_FAMILY
        _NAT_REG_ADDR_MIN=NFTA_NAT_REG_ADDR_MIN _NAT_REG_PROTO_MIN=NFTA_NAT_REG_PROTO_MIN
        _NAT_FLAGS=NFTA_NAT_FLAGS _L4PROTO=NFT_META_L4PROTO _EQUAL=NFT_CMP_EQ _RANDOM=NFT_NG_RANDOM
        _DNAT=NFT_NAT_DNAT _PORT_IS_SPECIFIED=NF_NAT_RANGE_PROTO_SPECIFIED _REGISTER_1=NFT_REG_1
        _REGISTER_2=NFT_REG_2 _REGISTER_AFTER_ADDRESS=NFT_REG32_01""",
    "network.nftables_events": """_SUBSYSTEM=NFNL_SUBSYS_NFTABLES _GROUP=NFNLGRP_NFTABLES
        _TABLE_NAME=NFTA_TABLE_NAME _SO_RCVBUFFORCE""",
    "network.open_connections": """_NETLINK_SOCK_DIAG _LIST=SOCK_DIAG_BY_FAMILY _DESTROY=SOCK_DESTROY
        _ESTABLISHED=1<<TCP_ESTABLISHED""",
    "network.pod_device": """_MAIN_TABLE=RT_TABLE_MAIN _UNICAST=RTN_UNICAST _ON_LINK=RTNH_F_ONLINK
        _PERMANENT=NUD_PERMANENT _IFA_ADDRESS _IFA_LOCAL _RTA_OIF _RTA_GATEWAY _NDA_DST _NDA_LLADDR""",
    "network.veth": """_ADDRESS=IFLA_ADDRESS _NAME=IFLA_IFNAME _MTU=IFLA_MTU _MASTER=IFLA_MASTER
        _PORT=IFLA_PROTINFO _OPERSTATE=IFLA_OPERSTATE _INFO=IFLA_LINKINFO _NAMESPACE=IFLA_NET_NS_FD
        _MASK=IFLA_EXT_MASK _KIND=IFLA_INFO_KIND _DATA=IFLA_INFO_DATA _PEER=VETH_INFO_PEER
        _HAIRPIN=IFLA_BRPORT_MODE _DESTINATION=NDA_DST _HARDWARE_ADDRESS=NDA_LLADDR _IS_UP=IF_OPER_UP
        _WITHOUT_STATISTICS=RTEXT_FILTER_SKIP_STATS""",
    "programs.grpc_threads": "_PR_SET_TIMERSLACK",
    "programs.heap": "_M_ARENA_MAX",
    "programs.worker_processes": "_PR_SET_PDEATHSIG",
    "proxy.health_checks": "_FREEBIND=IP_FREEBIND",
    "sync.child": "_PR_SET_DUMPABLE _PR_SET_NO_NEW_PRIVS",
    "sync.unprivileged.landlock": """_CREATE_RULESET=SYS_landlock_create_ruleset
        _ADD_RULE=SYS_landlock_add_rule _RESTRICT_SELF=SYS_landlock_restrict_self
        _RULE_PATH_BENEATH=LANDLOCK_RULE_PATH_BENEATH _READ_FILE=LANDLOCK_ACCESS_FS_READ_FILE""",
    "testing.namespaces": "_CLONE_NEWNET",
    "virtual_ip.arp": """_ETHERTYPE_ARP=ETH_P_ARP _ETHERTYPE_IPV4=ETH_P_IP _REQUEST=ARPOP_REQUEST
        _REPLY=ARPOP_REPLY _ETHERNET=ARPHRD_ETHER""",
    "virtual_ip.interface": """_DELETE_ADDRESS=RTM_DELADDR _IFA_ADDRESS _IFA_LOCAL
        _LIFETIME_ATTRIBUTE=IFA_CACHEINFO _GET_FLAGS=SIOCGIFFLAGS _GET_ADDRESS=SIOCGIFADDR
        _GET_MASK=SIOCGIFNETMASK _RUNNING=IFF_RUNNING""",
}

#: The other numbers of those modules, except sizes that end in `_BYTES`. They are choices of h9s, or belong
#: to formats that are the same on all machines and are in no header.
NOT_IN_HEADERS: Mapping[str, str] = {
    "files.staging": "_NICENESS",
    "kubelet.docker.pause_image": "_BASE_ADDRESS",
    "kubelet.network.probe_endpoint": "_BATCH",
    "kubelet.network.probe_line": "PORT LARGEST",
    "kubelet.process.exec_attach": "_PIECE _CANNOT_RUN",
    "kubelet.process.shim": "REAP_ROUNDS",
    "kubelet.replication.files": "MIB _BITMAP_RATIO _SUPERBLOCK_AT _HAS_ERRORS",
    "kubelet.replication.initialization": "BUSY_WRITES _PAUSE_FACTOR",
    "machine.checks.clocks": "_UNKNOWN_ERROR",
    "machine.checks.own_paths": "_CONNECTIONS _LOSSY",
    "machine_parts.forking": "_EXIT_INTERRUPTED",
    "network.conntrack": "_BY_DESTINATION _BY_PROTOCOL _BY_DESTINATION_PORT",
    "network.netlink_watch": "_WHOLE_ADDRESS",
    "network.nftables": "_JSON_OUTPUT _TERSE_OUTPUT",
    "network.nftables_batch": "_CHUNK _INTEGER_TYPE _ADDRESS_AND_PORT_TYPE",
    "programs.grpc_threads": "_SLACK_NANOSECONDS",
    "programs.heap": "_LARGEST_TRIMMED_KIB _MANY_BLOCKS",
    "programs.worker_processes": "PROCESSES QUEUE_LENGTH _NICENESS",
    "sync.child": "_NOBODY",
    "virtual_ip.arp": "_PROBES",
}


class Layout(NamedTuple):
    """A format of Python's module `struct` in these modules, and the structure with the `fields` that it
    reads or writes. It covers all of the structure, unless it begins at the field `start`."""

    modules: str
    format: str
    structure: str
    fields: str
    start: str = ""


_HEADER = "nlmsg_len nlmsg_type nlmsg_flags nlmsg_seq nlmsg_pid"
_INNER_HEADER = " ".join(f"header.{field}" for field in _HEADER.split())

LAYOUTS = (
    Layout(
        "kubelet.server.streaming cli.commands.port_forward.forwarder", "ii", "linger", "l_onoff l_linger"
    ),
    Layout("kubelet.process.exec_attach", "HHHH", "winsize", "ws_row ws_col ws_xpixel ws_ypixel"),
    Layout("kubelet.network.availability", "=3i", "ucred", "pid uid gid"),
    Layout("machine.supervisor.watchdog", "iII", "ucred", "pid uid gid"),
    Layout(
        "kubelet.network.probe_endpoint",
        "=5xBB9x4x4s",
        "icmp_error",
        "error.ee_type error.ee_code sender.sin_addr",
        start="error",
    ),
    Layout("network.netlink network.nftables_batch", "=IHHII", "nlmsghdr", _HEADER),
    Layout("network.netlink_watch", "=LHHLL", "nlmsghdr", _HEADER),
    Layout("network.netlink", "=HH", "nlattr", "nla_len nla_type"),
    Layout("network.netlink network.nftables_batch", "=BBH", "nfgenmsg", "nfgen_family version res_id"),
    Layout("network.netlink", "=BxHiII", "ifinfomsg", "ifi_family ifi_type ifi_index ifi_flags ifi_change"),
    Layout("network.netlink", "=BxxxiHBB", "ndmsg", "ndm_family ndm_ifindex ndm_state ndm_flags ndm_type"),
    Layout("network.netlink_watch", "=BBB", "ifaddrmsg", "ifa_family ifa_prefixlen ifa_flags", "ifa_family"),
    Layout("network.netlink_watch", "=iI", "ifinfomsg", "ifi_index ifi_flags", start="ifi_index"),
    Layout(
        "network.nftables_events",
        "=IHHIIBBH",
        "netfilter_message",
        f"{_INNER_HEADER} netfilter.nfgen_family netfilter.version netfilter.res_id",
    ),
    Layout("network.nftables_batch", "=IHHIIi", "error_message", f"{_INNER_HEADER} error.error", "header"),
    Layout(
        "network.open_connections",
        "=BBBxI48s",
        "inet_diag_req_v2",
        "sdiag_family sdiag_protocol idiag_ext idiag_states id",
    ),
    Layout(
        "network.pod_device virtual_ip.interface",
        "=BBBBI",
        "ifaddrmsg",
        "ifa_family ifa_prefixlen ifa_flags ifa_scope ifa_index",
    ),
    Layout(
        "network.pod_device",
        "=BBBBBBBBI",
        "rtmsg",
        "rtm_family rtm_dst_len rtm_src_len rtm_tos rtm_table rtm_protocol rtm_scope rtm_type rtm_flags",
    ),
    Layout(
        "sync.unprivileged.landlock", "=Q", "landlock_ruleset_attr", "handled_access_fs", "handled_access_fs"
    ),
    Layout("sync.unprivileged.landlock", "=Qi", "landlock_path_beneath_attr", "allowed_access parent_fd"),
    Layout("virtual_ip.interface", "=IIII", "ifa_cacheinfo", "ifa_prefered ifa_valid cstamp tstamp"),
    Layout("virtual_ip.interface", "16sH22x", "ifreq", "ifr_name ifr_flags"),
    Layout("virtual_ip.interface", "16s4x4s16x", "address_request", "name address.sin_addr", start="name"),
)

#: Formats in the machine's own byte order that describe no structure of a header: the notes that `nft` keeps
#: with a map, and a file's flags in the room of a long.
OTHER_FORMATS = ("=BBIBBIBBI", "I4x")

#: For each class of ctypes, by module and name: the structure, and the fields of both that h9s uses.
CLASSES: Mapping[tuple[str, str], tuple[str, Mapping[str, str]]] = {
    ("machine.checks.clocks", "_Timex"): ("timex", {"modes": "modes", "maximum_error": "maxerror"}),
    ("programs.heap", "_Statistics"): ("mallinfo", {"free": "fordblks", "free_at_end": "keepcost"}),
}


def constants_of(module: str) -> list[tuple[str, str]]:
    """Return the names of a module's constants in `CONSTANTS`, each with its expression in C."""
    parts = (word.partition("=") for word in CONSTANTS.get(module, "").split())
    return [(name, expression or name.removeprefix("_")) for name, _, expression in parts]

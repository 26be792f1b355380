/**
 * Docker drops traffic between its bridges, and from other machines to a container. Only a rule in the same iptables
 * table can prevent that. These rules exempt the overlay and its service ports; `rules.ts` decides which packets get
 * this far. See docs/decisions/network.md.
 */
import { overlayLinkPrefix } from '../../base/network/overlay.ts'
import type { TableChains } from '../network/iptables.ts'

const anyLink = `${overlayLinkPrefix}+`
const chain = 'JANGADA-OVERLAY'

/** `subnet` is this machine's subnet of the overlay. */
export const engineExemptions = (subnet: string): readonly TableChains[] => [
  {
    table: 'filter',
    chains: {
      [chain]: [
        `-i ${anyLink} -o ${anyLink} -j JANGADA-ACCEPT`,
        `-i ${anyLink} -m conntrack --ctstate DNAT -j JANGADA-ACCEPT`,
        `-o ${anyLink} -m conntrack --ctstate DNAT -j JANGADA-ACCEPT`,
      ],
      // The operator's rules decide before the only ACCEPT, wherever the jumps below are.
      'JANGADA-ACCEPT': ['-j DOCKER-USER', '-j ACCEPT'],
    },
    foreignChains: ['DOCKER-USER'],
    jumps: [
      // Before Docker's own jump to DOCKER-USER, so that a rate limit there counts each packet once.
      { from: 'FORWARD', to: chain, before: /-j DOCKER/ },
      // Up to Docker 27, each new network moves Docker's jumps back to the top of FORWARD. This jump keeps the existing
      // bridges connected until ours is back in place.
      { from: 'DOCKER-ISOLATION-STAGE-2', to: chain, before: /-j (DROP|RETURN)/ },
    ],
  },
  {
    // Docker 28 appends a rule for each container, which drops packets that do not come from the container's bridge.
    table: 'raw',
    chains: { [chain]: [`-d ${subnet} -i ${anyLink} -j ACCEPT`] },
    jumps: [
      {
        from: 'PREROUTING',
        to: chain,
        before: new RegExp(`! -i ${overlayLinkPrefix}\\w+ -j DROP`),
      },
    ],
  },
]

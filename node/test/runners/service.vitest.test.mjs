import { useKafka } from 'ottla/vitest'
import { afterAll, beforeAll, test } from 'vitest'

import serviceTests from './service.cjs'

serviceTests({ useKafka, beforeAll, afterAll, test })

import { afterAll, afterEach, beforeEach } from 'vitest'

import forRunner from './use-kafka.js'

export const useKafka = forRunner({ beforeEach, afterEach, after: afterAll })

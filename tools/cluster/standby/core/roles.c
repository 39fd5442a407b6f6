/* The steps of a switchover follow from the two epochs alone, so any follower can complete it. */
#include "tools/cluster/standby/core/follower.h"

enum link_step link_decide(struct standby_epoch source, struct standby_epoch standby) {
    bool is_pair = standby.pair != 0 && source.pair == standby.pair;
    switch (standby.role) {
    case STANDBY_FOLLOWS:
        return is_pair && source.role == STANDBY_HANDING_OVER ? LINK_RELEASE : LINK_FOLLOW;
    case STANDBY_TAKING_OVER:
        return LINK_SWITCH;
    default:
        if (!is_pair) return LINK_END;
        if (source.role != STANDBY_ACTIVE) return LINK_REVERSE;
        return standby.role == STANDBY_HANDING_OVER ? LINK_FINISH : LINK_END;
    }
}

struct standby_epoch epoch_with_role(struct standby_epoch epoch, enum standby_role role,
                                     uint32_t pair) {
    bool is_new_link = role == STANDBY_ACTIVE || epoch.role == STANDBY_ACTIVE || pair != epoch.pair;
    return (struct standby_epoch){epoch.link + is_new_link, is_new_link ? 0 : epoch.step + 1, pair,
                                  role};
}
